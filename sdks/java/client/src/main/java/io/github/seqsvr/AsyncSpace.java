package io.github.seqsvr;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.IntFunction;

/**
 * The calls of {@link Space}, in a form that does not block. One key's writes are sent in the order
 * of the calls. Cancelling a future ends that call alone, but it may still allocate. A callback may
 * block: the others then move to other threads.
 */
public final class AsyncSpace {
    private final SeqsvrClient client;
    private final String name;
    private final int timeoutMillis;

    AsyncSpace(SeqsvrClient client, String name, int timeoutMillis) {
        this.client = client;
        this.name = name;
        this.timeoutMillis = timeoutMillis;
    }

    public AsyncSpace withTimeout(Duration timeout) {
        return new AsyncSpace(client, name, Check.millis("timeout", timeout));
    }

    public CompletableFuture<Allocation> alloc(String key) {
        return alloc(key, 1, null);
    }

    public CompletableFuture<Allocation> alloc(String key, String requestId) {
        return alloc(key, 1, requestId);
    }

    public CompletableFuture<Allocation> alloc(String key, int count, String requestId) {
        return allocCall(only(key), count, requestId).future();
    }

    public CompletableFuture<List<Result<Allocation>>> allocMany(Collection<String> keys) {
        return allocMany(keys, 1, null);
    }

    public CompletableFuture<List<Result<Allocation>>> allocMany(Collection<String> keys, int count, String requestId) {
        return allocCall(keys, count, requestId).futureAll();
    }

    public CompletableFuture<Long> current(String key) {
        return currentCall(only(key)).future();
    }

    public CompletableFuture<List<Result<Long>>> currentMany(Collection<String> keys) {
        return currentCall(keys).futureAll();
    }

    public CompletableFuture<Difference> diff(String key, long last) {
        return diffCall(only(key, last)).future();
    }

    public CompletableFuture<List<Result<Difference>>> diffMany(Map<String, Long> cursors) {
        return diffCall(cursors).futureAll();
    }

    public CompletableFuture<List<Gap>> gaps(String key) {
        return gapsCall(key).future();
    }

    public CompletableFuture<Advanced> advance(String key, long to) {
        return advanceCall(key, to, false).future();
    }

    public CompletableFuture<Advanced> advanceIfNone(String key, long to) {
        return advanceCall(key, to, true).future();
    }

    /** Follows the latest numbers of some keys. {@link Watch#listen} reads them without blocking. */
    public Watch watch(Collection<String> keys) {
        return new Watch(client, name, keys);
    }

    // Unlike List.of and Map.of, these accept a null key, which is then refused like any invalid key.
    static List<String> only(String key) {
        return Collections.singletonList(key);
    }

    static Map<String, Long> only(String key, long last) {
        return Collections.singletonMap(key, last);
    }

    Call<Allocation> allocCall(Collection<String> keys, int count, String requestId) {
        if (requestId != null && keys.size() > 1) {
            Check.distinct(keys);
        }
        List<String> list = new ArrayList<>(keys);
        return new Call<>(client, Operation.ALLOC, name, list, timeoutMillis, requestId, i -> {
            String id = requestId == null ? null : Check.text("the request ID (1 to 255 bytes)", requestId, 255);
            return new Entry.Arguments(Check.key(list.get(i)), Check.count(count), id, 0, Map.of());
        });
    }

    Call<Long> currentCall(Collection<String> keys) {
        List<String> list = new ArrayList<>(keys);
        return call(Operation.CURRENT, list, i -> new Entry.Arguments(Check.key(list.get(i)), Map.of()));
    }

    Call<Difference> diffCall(Map<String, Long> cursors) {
        List<String> keys = new ArrayList<>();
        List<Long> lasts = new ArrayList<>();
        cursors.forEach((key, last) -> {
            keys.add(key);
            lasts.add(last);
        });
        return call(Operation.DIFF, keys,
                i -> new Entry.Arguments(Check.key(keys.get(i)), 1, null, Check.number("last", lasts.get(i)), Map.of()));
    }

    Call<List<Gap>> gapsCall(String key) {
        return call(Operation.GAPS, only(key), _ -> new Entry.Arguments(Check.key(key), Map.of()));
    }

    Call<Advanced> advanceCall(String key, long to, boolean ifNone) {
        return call(Operation.ADVANCE, only(key),
                _ -> new Entry.Arguments(Check.key(key), Map.of("to", Check.number("to", to), "if_none", ifNone)));
    }

    private <T> Call<T> call(Operation operation, List<String> keys, IntFunction<Entry.Arguments> prepare) {
        return new Call<>(client, operation, name, keys, timeoutMillis, prepare);
    }
}
