package io.github.seqsvr;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.SequencedMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * Yields each key's current number, and then higher ones. A slow reader gets only the latest. A key
 * that cannot be watched yields one result with an error, and is removed. The watch reconnects until
 * it is closed, and throws only if the cluster refuses it as a whole. After a restore, it starts
 * again with the current numbers. It is thread-safe.
 */
public final class Watch implements Iterable<Result<Long>>, AutoCloseable {
    private final SeqsvrClient client;
    /** The feed calls this object with its own lock held, so it is never called with this object's. */
    private final Backend.Feed feed;
    /** The highest number seen for each watched key, or -1. */
    private final Map<String, Long> latest = new LinkedHashMap<>();
    private final SequencedMap<String, Result<Long>> unread = new LinkedHashMap<>();
    private long restored;
    private boolean closed;
    private SeqsvrException failure;

    Watch(SeqsvrClient client, String space, Collection<String> keys) {
        this.client = client;
        feed = client.backend.feed(space, this);
        client.watches.add(this); // before the check, so that a concurrent close cannot miss the watch
        if (client.closed) {
            close();
        }
        add(keys);
    }

    /** Starts to watch more keys. */
    public void add(Collection<String> keys) {
        List<String> added = new ArrayList<>();
        synchronized (this) {
            if (closed) {
                throw new UnavailableException("closed", "the watch or its client is closed");
            }
            for (String key : keys) {
                try {
                    if (latest.putIfAbsent(Check.key(key), -1L) == null) {
                        added.add(key);
                    }
                } catch (RefusedException e) {
                    push(new Result<>(key, null, e));
                }
            }
        }
        feed.keysChanged(added);
    }

    /** Stops watching some keys, and discards their unread updates. */
    public void remove(Collection<String> keys) {
        List<String> removed = new ArrayList<>();
        synchronized (this) {
            for (String key : keys) {
                unread.remove(key);
                if (latest.remove(key) != null) {
                    removed.add(key);
                }
            }
        }
        feed.keysChanged(removed);
    }

    /** Waits for the next update. The result is empty after the timeout, or if the watch is closed. */
    public Optional<Result<Long>> poll(Duration timeout) throws InterruptedException {
        return Optional.ofNullable(take(TimeUnit.NANOSECONDS.convert(timeout)));
    }

    /** Returns an iterator that blocks until there is an update or the watch is closed. */
    @Override
    public Iterator<Result<Long>> iterator() {
        return Stream.generate(this::takeOrCancel).takeWhile(Objects::nonNull).iterator();
    }

    /**
     * Passes the updates to a listener, on a thread of its own. The future completes when the watch
     * ends. If the listener throws or the future is cancelled, the watch is closed.
     */
    public CompletableFuture<Void> listen(Consumer<Result<Long>> listener) {
        CompletableFuture<Void> ended = CompletableFuture.runAsync(() -> forEach(listener), Threads.POOL);
        ended.whenComplete((_, _) -> close());
        return ended;
    }

    /** Ends the watch, and wakes the threads that are waiting on it. */
    @Override
    public void close() {
        synchronized (this) {
            closed = true;
            latest.clear();
            unread.clear();
            notifyAll();
        }
        client.watches.remove(this);
        feed.close();
    }

    /** Returns the keys that are being watched. */
    public synchronized List<String> keys() {
        return List.copyOf(latest.keySet());
    }

    synchronized boolean has(String key) {
        return latest.containsKey(key);
    }

    /** {@code restoredBefore} is the time of the cluster's latest restore before the value. */
    synchronized void value(String key, long current, long restoredBefore) {
        if (restoredBefore > restored) { // A restore can lower counters, so the next values count even if they are lower.
            restored = restoredBefore;
            latest.replaceAll((_, _) -> -1L);
        }
        if (current > latest.getOrDefault(key, current)) {
            latest.put(key, current);
            push(new Result<>(key, current, null));
        }
    }

    void drop(String key, SeqsvrException error) {
        synchronized (this) {
            if (latest.remove(key) == null) {
                return;
            }
            push(new Result<>(key, null, error));
        }
        feed.keysChanged(List.of(key));
    }

    void fail(SeqsvrException error) {
        synchronized (this) {
            failure = closed ? failure : error;
        }
        close();
    }

    private void push(Result<Long> update) {
        unread.put(update.key(), update);
        notifyAll();
    }

    private Result<Long> takeOrCancel() {
        try {
            return take(Long.MAX_VALUE);
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
            throw new UnavailableException("cancelled", "the thread was interrupted");
        }
    }

    private synchronized Result<Long> take(long nanos) throws InterruptedException {
        long start = System.nanoTime();
        while (true) {
            if (failure != null) {
                throw failure;
            }
            if (!unread.isEmpty()) {
                return unread.pollFirstEntry().getValue();
            }
            long left = nanos - (System.nanoTime() - start);
            if (closed || nanos <= 0 || left <= 0) {
                return null;
            }
            TimeUnit.NANOSECONDS.timedWait(this, left);
        }
    }
}
