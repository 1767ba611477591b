package io.github.seqsvr;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.function.Consumer;

/**
 * Limits the keys in flight, and queues whole calls in order of arrival. It is pure: it is told the time,
 * in milliseconds. It runs no call's code, so its monitor may be taken under any other.
 */
final class Gate {
    /** The most that the time between two replies counts as queueing. */
    private static final int PROGRESS_GAP_MAX = 100;
    /** A call that is unanswered after this time, and after twice the usual delay, waits for a failover. */
    private static final int ROOM_HELD_FOR = 1000;
    private static final int STALLED_AFTER = 500;

    /** A call's place at a Gate, whose monitor guards the mutable fields. */
    static final class Ticket {
        /** The Pass changes this only before the call enters, and after it has started. */
        int keys;
        final int timeout;
        final long deadline;
        /** Starts the call, or fails it as busy. */
        final Consumer<Boolean> decide;
        /** The keys that the call occupies in the window, or 0. */
        int room;
        private long admitted;
        /** The reading of the busy clock at the call's arrival. */
        private long arrived;

        Ticket(int keys, int timeout, long deadline, Consumer<Boolean> decide) {
            this.keys = keys;
            this.timeout = timeout;
            this.deadline = deadline;
            this.decide = decide;
        }
    }

    final Window window = new Window();
    private final Latency service = new Latency();
    private final Set<Ticket> waiting = new LinkedHashSet<>();
    private final Set<Ticket> holding = new LinkedHashSet<>();
    private int inFlight;
    /** A clock that runs only while replies arrive, so that it measures queueing and leaves stalls out. */
    private long busy;
    private long progressed;
    /** The time of the latest reply or, once a call has followed it, of that call. */
    private long quietSince;
    private boolean replied = true;
    // The most patient call that was recently refused, which proves that calls like it do not fit.
    private long missedAt = Threads.NEVER;
    private long missedTimeout;

    synchronized boolean isCrowded() {
        return !waiting.isEmpty();
    }

    /** Returns a delay that answers rarely exceed. */
    long usual() {
        return service.bound();
    }

    synchronized boolean isFull() {
        return isCrowded() || inFlight >= window.limit();
    }

    synchronized double load() {
        return (double) inFlight / window.limit();
    }

    /** Tells whether a full window waits for a failover, and not for its turn. */
    synchronized boolean isStalled(long now) {
        return now - quietSince >= Math.max(STALLED_AFTER, 2 * usual());
    }

    /** Takes room unless the call must wait. Any room admits a call of any size. */
    synchronized boolean tryTake(long now, Ticket ticket) {
        if (isFull()) {
            return false;
        }
        take(now, ticket);
        return true;
    }

    synchronized void enqueue(long now, Ticket ticket) {
        if (!isCrowded()) {
            busy = 0;
            progressed = now;
        }
        ticket.arrived = busy;
        waiting.add(ticket);
    }

    /** Returns the next call whose wait is over, or null. It has room unless it is refused. */
    synchronized Ticket next(long now) {
        if (!isCrowded()) {
            return null;
        }
        window.noteFull(now);
        long stuckSince = now - Math.max(ROOM_HELD_FOR, 2 * usual());
        while (!holding.isEmpty() && holding.iterator().next().admitted <= stuckSince) {
            leave(holding.iterator().next());
        }
        Ticket ticket = waiting.iterator().next();
        boolean tooLate = tooLate(now, ticket);
        if (!tooLate && inFlight >= window.limit()) {
            return null;
        }
        waiting.remove(ticket);
        if (!tooLate) {
            take(now, ticket);
        } else if (2L * ticket.timeout >= missedTimeout || now - missedAt >= Budget.CONGESTED_FOR) {
            missedAt = now;
            missedTimeout = ticket.timeout;
        }
        return ticket;
    }

    /** Frees a call's room or its place in the queue. Further calls do nothing. */
    synchronized void leave(Ticket ticket) {
        (ticket.room > 0 ? holding : waiting).remove(ticket);
        inFlight -= ticket.room;
        ticket.room = 0;
    }

    /** Returns how long a waiting call has been behind other work. */
    synchronized long queued(Ticket ticket) {
        return waiting.contains(ticket) ? busy - ticket.arrived : 0;
    }

    /** Adapts the window. Call it before the answered calls leave. */
    synchronized void answered(long now, Window.Answer answer) {
        service.record(now - answer.sent());
        window.answered(now, answer, inFlight);
        progress(now);
    }

    synchronized void refused(long now, long sent) {
        window.refused(now, sent, inFlight);
        progress(now);
    }

    /** One large call must not keep small ones waiting, so it takes at most half of the window. */
    synchronized void take(long now, Ticket ticket) {
        if (ticket.room > 0) {
            return;
        }
        if (replied) {
            quietSince = now;
            replied = false;
        }
        ticket.room = Math.min(ticket.keys, (window.limit() + 1) / 2);
        ticket.admitted = now;
        inFlight += ticket.room;
        holding.add(ticket);
    }

    private void progress(long now) {
        busy += Math.min(now - progressed, PROGRESS_GAP_MAX);
        quietSince = now;
        replied = true;
        progressed = now;
    }

    private boolean tooLate(long now, Ticket ticket) {
        if (ticket.timeout <= 2 * missedTimeout && now - missedAt < Budget.CONGESTED_FOR) {
            // In a surge, all calls start with just this much time, so it needs a wide margin.
            return ticket.deadline - now < Math.min(Math.max(3 * usual(), ticket.timeout / 4), ticket.timeout * 0.75);
        }
        long needed = Math.max(usual(), ticket.timeout / 10);
        // A call that has lost its time in a stall, and not in the queue, keeps its chance.
        long queued = queued(ticket);
        return queued > 0 && ticket.deadline - now < Math.min(needed, 2 * queued);
    }
}
