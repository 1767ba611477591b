package io.github.seqsvr;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.IntFunction;

/** One public call. Its timeout or cancellation ends its own entries, and never a shared request. */
final class Call<T> {
    private static final String OVERLOADED = "not sent: more calls are waiting than the cluster can answer in time";

    private final SeqsvrClient client;
    private final Operation operation;
    private final String space;
    private final List<String> keys;
    private final int timeoutMillis;
    private final long started = System.nanoTime();
    private final String requestId;
    private final IntFunction<Entry.Arguments> prepare;
    private final Permit permit;
    /** Null while the call waits for room. It is set once, under the monitor, and is empty if the call never starts. */
    private List<Entry> entries;
    private final Object[] outcomes;
    /** The keys without an outcome, plus one until the call has been submitted. */
    private final AtomicInteger unfinished;
    /** The entry that finished last, or null. The count of unfinished keys publishes it. */
    private Entry last;
    private Runnable onFinished;

    Call(SeqsvrClient client, Operation operation, String space, List<String> keys, int timeoutMillis,
            IntFunction<Entry.Arguments> prepare) {
        this(client, operation, space, keys, timeoutMillis, null, prepare);
    }

    /** {@code prepare} returns the arguments for the key at an index, or throws if they are invalid. */
    Call(SeqsvrClient client, Operation operation, String space, List<String> keys, int timeoutMillis,
            String requestId, IntFunction<Entry.Arguments> prepare) {
        this.client = client;
        this.operation = operation;
        this.space = space;
        this.keys = keys;
        this.timeoutMillis = timeoutMillis;
        outcomes = new Object[keys.size()];
        unfinished = new AtomicInteger(keys.size() + 1);
        this.requestId = requestId;
        this.prepare = prepare;
        permit = new Permit(client, operation, space, keys, timeoutMillis, this::decide);
        if (!operation.hasKeys()) {
            makeEntries(); // It never waits, so a null argument can throw before the call is registered.
        }
    }

    List<Result<T>> awaitAll() {
        if (Thread.currentThread().isInterrupted()) {
            abandon("cancelled", "the thread was interrupted");
        }
        CountDownLatch finished = new CountDownLatch(1);
        if (!start(finished::countDown)) {
            return conclude();
        }
        try {
            if (!finished.await(timeoutMillis, TimeUnit.MILLISECONDS)) {
                expire();
            }
        } catch (InterruptedException _) {
            abandon("cancelled", "the thread was interrupted");
            Thread.currentThread().interrupt();
        }
        if (client.deliveries.remove()) {
            client.deliveries.wake();
        }
        return conclude();
    }

    T await() {
        Result<T> result = awaitAll().getFirst();
        if (!result.isOk()) {
            result.error().fillInStackTrace(); // show the caller instead of the thread that read the reply
        }
        return result.get();
    }

    CompletableFuture<List<Result<T>>> futureAll() {
        return future(results -> results);
    }

    CompletableFuture<T> future() {
        return future(results -> results.getFirst().get());
    }

    /** When this returns, every key has an outcome. */
    synchronized void abandon(String kind, String message) {
        if (entries == null) { // The call has not started, so its keys share one error.
            entries = List.of();
            Arrays.fill(outcomes, new UnavailableException(kind, message, false, requestId));
            countDown(outcomes.length);
        }
        for (Entry entry : entries) {
            entry.abandon(kind, message);
        }
    }

    private void decide(boolean admitted) {
        if (!admitted) {
            abandon("busy", OVERLOADED);
            return;
        }
        List<Entry> made = makeEntries();
        if (!made.isEmpty()) {
            client.backend.submit(made);
        }
    }

    private synchronized List<Entry> makeEntries() {
        if (entries != null) {
            return entries;
        }
        List<Entry> made = new ArrayList<>(keys.size());
        int invalid = 0;
        for (int i = 0; i < keys.size(); i++) {
            int index = i;
            try {
                made.add(new Entry(operation, space, prepare.apply(i), permit, permit.routes[i],
                        (entry, outcome) -> settle(index, entry, outcome)));
            } catch (RefusedException e) {
                outcomes[i] = e;
                invalid++;
            }
        }
        entries = made;
        countDown(invalid);
        return entries;
    }

    private <R> CompletableFuture<R> future(Function<List<Result<T>>, R> pick) {
        CompletableFuture<R> future = new CompletableFuture<>();
        Future<?> timer = Threads.after(timeoutMillis, this::expire);
        Runnable complete = () -> {
            timer.cancel(false);
            try {
                future.complete(pick.apply(conclude()));
            } catch (RuntimeException | Error e) {
                future.completeExceptionally(e);
            }
        };
        Runnable deliver = () -> {
            boolean wakes = client.deliveries.remove();
            complete.run();
            if (wakes) {
                client.deliveries.wake();
            }
        };
        if (start(() -> client.callbacks.execute(deliver))) {
            future.whenComplete((_, _) -> abandon("cancelled", "the call was cancelled"));
        } else {
            complete.run();
        }
        return future;
    }

    /** Returns false if the call has finished already. Otherwise {@code whenFinished} runs later. */
    private boolean start(Runnable whenFinished) {
        onFinished = whenFinished;
        client.submit(this, permit);
        if (unfinished.decrementAndGet() > 0) {
            return true;
        }
        permit.leave();
        return false;
    }

    private void settle(int index, Entry entry, Object outcome) {
        last = entry;
        outcomes[index] = outcome;
        countDown(1);
    }

    private void countDown(int finished) {
        if (finished > 0 && unfinished.addAndGet(-finished) == 0) {
            permit.leave();
            client.deliveries.add();
            onFinished.run();
        }
    }

    private synchronized void expire() {
        boolean refused = permit.isRefusedAtDeadline(Threads.now());
        String kind = refused ? "busy" : "unavailable";
        String message = refused ? OVERLOADED : "no node served the call within " + timeoutMillis + " ms";
        if (entries == null) {
            abandon(kind, message + Entry.nothingSent(System.nanoTime() - started));
        } else {
            entries.forEach(entry -> entry.timeOut(kind, message, started));
        }
    }

    @SuppressWarnings("unchecked") // Space and SeqsvrClient pair each operation with its type
    private List<Result<T>> conclude() {
        client.calls.remove(this);
        List<Result<T>> results = new ArrayList<>(outcomes.length);
        for (int i = 0; i < outcomes.length; i++) {
            if (outcomes[i] instanceof SeqsvrException error) {
                results.add(new Result<>(keys.get(i), null, error));
            } else {
                results.add(new Result<>(keys.get(i), (T) outcomes[i], null));
            }
        }
        if (client.onCall != null) {
            report(results);
        }
        return results;
    }

    private void report(List<Result<T>> results) {
        long now = System.nanoTime();
        Duration duration = Duration.ofNanos(now - started);
        int attempts = 0;
        for (Entry entry : entries) {
            attempts = Math.max(attempts, entry.attempts());
        }
        Optional<SeqsvrException> error = results.stream().map(Result::error).filter(Objects::nonNull).findFirst();
        CallEvent event = last == null
                ? new CallEvent(operation.text, space, keys.size(), duration, attempts, error, "", duration, Duration.ZERO)
                : new CallEvent(operation.text, space, keys.size(), duration, attempts, error, last.node(),
                        Duration.ofNanos(last.queuedNanos(started, now)), Duration.ofNanos(last.nodeNanos()));
        try {
            client.onCall.accept(event);
        } catch (Throwable e) { // the caller must get its numbers, whatever the hook does
            SeqsvrClient.LOG.log(System.Logger.Level.WARNING, "the onCall hook failed", e);
        }
    }
}
