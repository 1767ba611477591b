package io.github.seqsvr;

import java.util.Map;
import java.util.function.BiConsumer;

/** One key of a call, from its submission to its result. */
final class Entry {
    /**
     * The checked arguments.
     *
     * @param key for the ID operations, the path below /v1/ids/
     * @param requestId the application's request ID, or null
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
    final Permit permit;
    /** The route at the time of the call. */
    final Router.Route route;
    private final BiConsumer<Entry, Object> settle;

    // The monitor orders sending and failing, so an entry that failed as "not allocated" is never sent.
    private volatile boolean done;
    private boolean inFlight;
    private boolean uncertain;
    private String requestId;
    /** How many earlier attempts are still listening for their replies. */
    private int overdueAttempts;
    /** A refusal that takes effect unless an overdue attempt succeeds. */
    private volatile Failure refusal;
    private int attempts;
    private String lastFailure;
    // These fields say where the time went. They do not change once the entry is done.
    private boolean written;
    private long firstWrittenAt;
    /** The node of the latest attempt or reply. */
    private String node = "";
    /** The time that this node has reported in its latest reply, or 0. */
    private long nodeNanos;

    Entry(Operation operation, String space, Arguments args, Permit permit, Router.Route route,
            BiConsumer<Entry, Object> settle) {
        this.operation = operation;
        this.space = space;
        this.args = args;
        this.permit = permit;
        this.route = route;
        this.settle = settle;
        requestId = operation == Operation.ALLOC && args.requestId == null ? RequestIds.next() : args.requestId;
    }

    boolean isDone() {
        return done;
    }

    boolean isSendable() {
        return !done && refusal == null;
    }

    synchronized String requestId() {
        return requestId;
    }

    synchronized int attempts() {
        return attempts;
    }

    /** Returns the node of the last attempt, or "" if nothing was sent. */
    synchronized String node() {
        return written ? node : "";
    }

    synchronized long nodeNanos() {
        return nodeNanos;
    }

    /** Returns the time from the start of the call to the first request, or to {@code now} if there was none. */
    synchronized long queuedNanos(long started, long now) {
        return (written ? firstWrittenAt : now) - started;
    }

    synchronized void beginAttempt(String at) {
        if (!done) {
            attempts++;
            nodeNanos = at.equals(node) ? nodeNanos : 0;
            node = at;
        }
    }

    /** Returns false if the entry must be left out of the request. */
    synchronized boolean markSent(long nanoTime) {
        inFlight = isSendable();
        if (inFlight && !written) {
            written = true;
            firstWrittenAt = nanoTime;
        }
        return inFlight;
    }

    synchronized void replied(String from, long reportedNanos) {
        if (!done) {
            node = from;
            nodeNanos = reportedNanos;
        }
    }

    synchronized void attemptFailed(Failure failure, String node) {
        inFlight = false;
        uncertain |= failure.uncertain;
        lastFailure = node + ": " + failure.getMessage();
    }

    synchronized void attemptIsOverdue() {
        overdueAttempts++;
    }

    synchronized void overdueAttemptEnded() {
        overdueAttempts--;
        if (refusal != null) {
            refused(refusal);
        }
    }

    /** Applies a failure that repeating the same request cannot mend. */
    synchronized void refused(Failure failure) {
        if (!failure.kind.equals("request_id_expired")) {
            refuse(failure.kind, failure.getMessage());
        } else if (overdueAttempts > 0) {
            refusal = failure;
        } else if (uncertain) {
            refuse("unknown_result", "an earlier attempt may have allocated, and the cluster has forgotten its request ID");
        } else if (args.requestId == null) {
            RequestIds.endRunOf(requestId);
            requestId = RequestIds.next(); // The old one has allocated nothing, so the entry is sent again.
        } else {
            refuse(failure.kind, failure.getMessage());
        }
    }

    /** Delivers a value or a SeqsvrException. Only the first one counts. */
    synchronized void finish(Object result) {
        if (!done) {
            done = true;
            permit.release(route.windowOf(operation));
            settle.accept(this, result);
        }
    }

    synchronized void refuse(String kind, String message) {
        finish(new RefusedException(kind, message, mayHaveAllocated(), requestId));
    }

    synchronized void abandon(String kind, String message) {
        giveUp(kind, withLastFailure(message));
    }

    /** Like {@code abandon}, but adds where the time went, and tells the window if the entry was sent. */
    synchronized void timeOut(String kind, String message, long started) {
        if (done) {
            return;
        }
        if ((inFlight || uncertain) && operation.hasKeys()) {
            route.windowOf(operation).missed(Threads.now());
        }
        long now = System.nanoTime();
        if (!written) {
            giveUp(kind, withLastFailure(message) + nothingSent(now - started));
            return;
        }
        String reported = nodeNanos > 0 ? ", which reported " + millis(nodeNanos) : "";
        giveUp(kind, withLastFailure(message) + " (" + millis(firstWrittenAt - started) + " in the client's queue, then "
                + millis(now - firstWrittenAt) + " in " + attempts + (attempts == 1 ? " attempt" : " attempts")
                + ", the last at " + node + reported + ")");
    }

    static String nothingSent(long queuedNanos) {
        return " (" + millis(queuedNanos) + " in the client's queue; nothing was sent)";
    }

    synchronized void giveUp(String kind, String message) {
        if (!done) {
            finish(new UnavailableException(kind, message, mayHaveAllocated(), requestId));
        }
    }

    synchronized boolean isUncertain() {
        return uncertain;
    }

    private String withLastFailure(String message) {
        return lastFailure == null ? message : message + "; the last failure was: " + lastFailure;
    }

    private static String millis(long nanos) {
        return Math.round(nanos / 1e6) + " ms";
    }

    private boolean mayHaveAllocated() {
        return operation == Operation.ALLOC && (inFlight || uncertain);
    }
}
