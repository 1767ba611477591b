package io.github.seqsvr;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;

/**
 * The keys of one space, with calls that block. A key is a name, or a uid in decimal. The methods for
 * one key throw a {@link SeqsvrException}. Those for many keys return a result for each key, in order.
 */
public final class Space {
    private final AsyncSpace async;

    Space(AsyncSpace async) {
        this.async = async;
    }

    /** Returns the same calls in a form that does not block. */
    public AsyncSpace async() {
        return async;
    }

    /** Returns a view of the space whose calls have another timeout. */
    public Space withTimeout(Duration timeout) {
        return new Space(async.withTimeout(timeout));
    }

    /** Allocates a key's next number, with a random request ID. */
    public Allocation alloc(String key) {
        return alloc(key, 1, null);
    }

    /** Allocates a key's next number. The same key and request ID, of 1 to 255 bytes, get the same number. */
    public Allocation alloc(String key, String requestId) {
        return alloc(key, 1, requestId);
    }

    /** Allocates consecutive numbers. If the request ID is null, a random one is used. */
    public Allocation alloc(String key, int count, String requestId) {
        return async.allocCall(AsyncSpace.only(key), count, requestId).await();
    }

    public List<Result<Allocation>> allocMany(Collection<String> keys) {
        return allocMany(keys, 1, null);
    }

    /** Allocates for each key. The request ID applies to all of them, and then no key may appear twice. */
    public List<Result<Allocation>> allocMany(Collection<String> keys, int count, String requestId) {
        return async.allocCall(keys, count, requestId).awaitAll();
    }

    /** Returns the last number issued for a key, or 0. */
    public long current(String key) {
        return async.currentCall(AsyncSpace.only(key)).await();
    }

    public List<Result<Long>> currentMany(Collection<String> keys) {
        return async.currentCall(keys).awaitAll();
    }

    /** Compares the last number that a reader has, 0 for none, with the key's counter. */
    public Difference diff(String key, long last) {
        return async.diffCall(AsyncSpace.only(key, last)).await();
    }

    public List<Result<Difference>> diffMany(Map<String, Long> cursors) {
        return async.diffCall(cursors).awaitAll();
    }

    /** Lists a key's recorded gaps in ascending order. */
    public List<Gap> gaps(String key) {
        return async.gapsCall(key).await();
    }

    /** Increases a key's counter to at least {@code to}, and declares the skipped numbers as a gap. */
    public Advanced advance(String key, long to) {
        return async.advanceCall(key, to, false).await();
    }

    /** Advances a key only if it is unused, and declares no gap. */
    public Advanced advanceIfNone(String key, long to) {
        return async.advanceCall(key, to, true).await();
    }

    /** Follows the latest numbers of some keys. */
    public Watch watch(Collection<String> keys) {
        return async.watch(keys);
    }
}
