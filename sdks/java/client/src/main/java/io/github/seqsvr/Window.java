package io.github.seqsvr;

import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/**
 * Limits the keys in flight to a Set, as its Limit decides. It refuses a call only while it is congested.
 * It runs no call's code under its monitor, so that monitor may be taken under any other.
 *
 * <p>sdks/DESIGN.md gives the reasons for the constants. Times are in milliseconds.
 */
final class Window {
    static final int LARGE_CALL = 128;
    private static final int REVIEW_EVERY = 25;
    private static final int ROOM_HELD_FOR = 500;

    final Latency latency = new Latency(true);
    private final Limit limit = new Limit();
    // Small and large calls wait apart, and each kind may fill the limit, so neither holds up the other.
    private final Gate small = new Gate();
    private final Gate large = new Gate();
    private final Predicate<Runnable> tryStartThread;
    /** Whether a thread is deciding the waiting calls. */
    private boolean attended;
    /** NEVER if the next review is to follow as soon as a call finds no room. */
    private long reviewDue = Threads.NEVER;

    Window(Predicate<Runnable> tryStartThread) {
        this.tryStartThread = tryStartThread;
    }

    /** Returns 0 if a call finds room, and otherwise a number that is higher for a fuller window. */
    synchronized double pressure(Gate.Ticket ticket) {
        Gate gate = gateOf(ticket);
        return gate.waiting.isEmpty() && gate.inFlight < limit.keys ? 0 : 1 + (double) gate.inFlight / limit.keys;
    }

    synchronized boolean isSilent(long now) {
        return limit.isSilent(now);
    }

    /** Occupies room unless the call must wait. */
    synchronized boolean tryTake(long now, Gate.Ticket ticket) {
        if (pressure(ticket) == 0) {
            take(now, ticket);
        }
        return ticket.room > 0;
    }

    /** Occupies room even if the window is full. */
    synchronized void take(long now, Gate.Ticket ticket) {
        if (ticket.room == 0) {
            gateOf(ticket).take(now, ticket);
        }
    }

    /** Another thread decides the ticket. */
    synchronized void enqueue(Gate.Ticket ticket) {
        gateOf(ticket).waiting.add(ticket);
        attended = attended || tryStartThread.test(this::admit);
    }

    /** Frees the room of some of a call's keys. If that leaves none, the call also stops waiting. */
    synchronized void release(Gate.Ticket ticket, int keys) {
        gateOf(ticket).keep(ticket, Math.max(ticket.room - keys, 0));
        notifyAll();
    }

    /** Adapts the limit. Call it before the answered keys leave their room. */
    synchronized void answered(long now, Limit.Answer answer) {
        if (answer.keys() > 0) {
            latency.record(now - answer.sent());
        }
        limit.answered(now, answer, inFlight());
        notifyAll();
    }

    synchronized void refused(long now, long sent) {
        limit.refused(now, sent, inFlight());
    }

    synchronized void missed(long now) {
        limit.missed = now;
    }

    synchronized boolean isCongested(long now) {
        return limit.isCongested(now);
    }

    /** Tells whether a call that has run out of time was waiting here during congestion, and so is refused. */
    synchronized boolean refusesAtDeadline(long now, Gate.Ticket ticket) {
        boolean refused = gateOf(ticket).waiting.contains(ticket) && isCongested(now);
        if (refused) {
            missed(now);
        }
        return refused;
    }

    /**
     * Returns how much time a key must have left to be worth sending. Only in a congested Set does a late
     * attempt take the place of one with better chances. Fresh keys are sent, and go on measuring the delay.
     */
    double timeNeeded(long now, int timeout) {
        return isCongested(now) ? Math.min(latency.mean + 2 * Limit.TARGET_DELAY, timeout / 2.0) : Double.NEGATIVE_INFINITY;
    }

    /** Returns the next call whose wait is over, or null. It has room unless it is refused. */
    synchronized Gate.Ticket next(long now) {
        for (Gate gate : List.of(small, large)) {
            // A call that is unanswered for so long waits for a failover, and does not load the Set.
            gate.expire(now - Math.max(ROOM_HELD_FOR, 2 * latency.bound()));
            if (gate.waiting.isEmpty()) {
                continue;
            }
            Gate.Ticket ticket = gate.waiting.getFirst();
            if (isCongested(now) && gate.refuses(now, ticket, 1.5 * latency.mean)) {
                missed(now);
            } else if (gate.inFlight < limit.keys) {
                gate.take(now, ticket);
            } else {
                continue;
            }
            gate.waiting.remove(ticket);
            return ticket;
        }
        return null;
    }

    /**
     * Runs the review if it is due, or else returns the time until then. The thread sleeps before each review,
     * and so competes with the other threads for a processor. Its lateness shows whether there is CPU to spare.
     */
    synchronized long review(long now) {
        if (reviewDue == Threads.NEVER) {
            reviewDue = now + 1;
        }
        if (now < reviewDue) {
            return reviewDue - now;
        }
        reviewDue = limit.review(now, now - reviewDue, inFlight()) ? Threads.NEVER : now + REVIEW_EVERY;
        return 0;
    }

    private Gate gateOf(Gate.Ticket ticket) {
        return ticket.keys > LARGE_CALL ? large : small;
    }

    private int inFlight() {
        return small.inFlight + large.inFlight;
    }

    /** Decides the waiting calls in order, and outside all monitors, until none is left. */
    private void admit() {
        while (true) {
            Gate.Ticket ticket;
            boolean admitted;
            synchronized (this) {
                ticket = awaitNext();
                if (ticket == null) {
                    attended = false;
                    reviewDue = Threads.NEVER;
                    return;
                }
                admitted = ticket.room > 0;
            }
            try {
                ticket.decide.accept(admitted);
            } catch (RuntimeException | OutOfMemoryError e) { // all later calls depend on this thread
                SeqsvrClient.LOG.log(System.Logger.Level.WARNING, "cannot start a call", e);
            }
        }
    }

    private Gate.Ticket awaitNext() {
        Gate.Ticket ticket = next(Threads.now());
        while (ticket == null && !(small.waiting.isEmpty() && large.waiting.isEmpty())) {
            try {
                TimeUnit.MILLISECONDS.timedWait(this, review(Threads.now()));
            } catch (InterruptedException _) {
                // The thread must go on to serve the queue.
            }
            ticket = next(Threads.now());
        }
        return ticket;
    }
}
