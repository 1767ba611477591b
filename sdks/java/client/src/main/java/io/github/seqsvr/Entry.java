package io.github.seqsvr;

import java.util.Map;
import java.util.function.Consumer;

/** One key of a call, from its submission to its result. */
final class Entry {
    /**
     * The checked arguments.
     *
     * @param key for the ID operations, the path below /v1/ids/
     * @param shared the body fields that all keys of a request have in common
     */
    record Arguments(String key, int count, String requestId, long last, Map<String, Object> shared) {
        Arguments(String key, Map<String, Object> shared) {
            this(key, 1, null, 0, shared);
        }
    }

    final Operation operation;
    final String space;
    final Arguments args;
    private final Consumer<Object> settle;

    // The monitor orders sending and failing, so an entry that failed as "not allocated" is never sent.
    private volatile boolean done;
    private boolean inFlight;
    private boolean uncertain;
    private int attempts;
    private String lastFailure;

    Entry(Operation operation, String space, Arguments args, Consumer<Object> settle) {
        this.operation = operation;
        this.space = space;
        this.args = args;
        this.settle = settle;
    }

    boolean isDone() {
        return done;
    }

    synchronized int attempts() {
        return attempts;
    }

    synchronized void beginAttempt() {
        attempts++;
    }

    /** Returns false if the entry is done, and must be left out of the request. */
    synchronized boolean markSent() {
        inFlight = !done;
        return inFlight;
    }

    synchronized void attemptFailed(Failure failure, String node) {
        inFlight = false;
        uncertain |= failure.uncertain;
        lastFailure = node + ": " + failure.getMessage();
    }

    /** Delivers a value or a SeqsvrException. Only the first one counts. */
    synchronized void finish(Object result) {
        if (!done) {
            done = true;
            settle.accept(result);
        }
    }

    synchronized void refuse(String kind, String message) {
        finish(new RefusedException(kind, message, mayHaveAllocated(), args.requestId));
    }

    synchronized void abandon(String kind, String message) {
        if (!done) {
            String reason = lastFailure == null ? "" : "; the last failure was: " + lastFailure;
            finish(new UnavailableException(kind, message + reason, mayHaveAllocated(), args.requestId));
        }
    }

    private boolean mayHaveAllocated() {
        return operation == Operation.ALLOC && (inFlight || uncertain);
    }
}
