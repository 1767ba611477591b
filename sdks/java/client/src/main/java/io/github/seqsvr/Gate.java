package io.github.seqsvr;

import java.util.LinkedHashSet;
import java.util.SequencedSet;
import java.util.function.Consumer;

/**
 * Counts the keys in flight of either small or large calls, and queues those calls in order of arrival.
 * The monitor of its Window guards it.
 */
final class Gate {
    /** A call's place at a Gate. */
    static final class Ticket {
        /** The Permit changes this only before the call enters. */
        int keys;
        final int timeout;
        final long deadline;
        /** Starts the call, or fails it as busy. */
        final Consumer<Boolean> decide;
        /** The keys that the call occupies in the window, or 0. */
        int room;
        private long admitted;

        Ticket(int keys, int timeout, long deadline, Consumer<Boolean> decide) {
            this.keys = keys;
            this.timeout = timeout;
            this.deadline = deadline;
            this.decide = decide;
        }
    }

    int inFlight;
    final SequencedSet<Ticket> waiting = new LinkedHashSet<>();
    private final SequencedSet<Ticket> holding = new LinkedHashSet<>();
    // The most patient call that was recently refused, which proves that calls like it do not fit.
    private long refusedAt = Threads.NEVER;
    private long refusedTimeout;

    void take(long now, Ticket ticket) {
        ticket.room = ticket.keys;
        ticket.admitted = now;
        inFlight += ticket.room;
        holding.add(ticket);
    }

    /** Frees all of a call's room but that of the given keys. With 0, the call also leaves the line. */
    void keep(Ticket ticket, int keys) {
        if (keys == 0) {
            (ticket.room > 0 ? holding : waiting).remove(ticket);
        }
        inFlight -= ticket.room - keys;
        ticket.room = keys;
    }

    /** Frees the room of the calls that were admitted up to the given time. */
    void expire(long admitted) {
        while (!holding.isEmpty() && holding.getFirst().admitted <= admitted) {
            keep(holding.getFirst(), 0);
        }
    }

    /** Decides whether to refuse a waiting call, because it would probably miss its deadline after the service time. */
    boolean refuses(long now, Ticket ticket, double service) {
        long left = ticket.deadline - now;
        boolean surge = now - refusedAt < Limit.CONGESTED_FOR;
        // A call that has hardly waited keeps its chance, so that the delay goes on being measured.
        double margin = Math.min(Math.max(service, ticket.timeout / 10.0), 2 * (ticket.timeout - left));
        if (surge && ticket.timeout <= 2 * refusedTimeout) {
            // In a surge, all calls start with just this much time, so the margin must be wide.
            margin = Math.min(Math.max(3 * service, ticket.timeout / 4.0), ticket.timeout * 0.75);
        }
        if (left < margin && (!surge || 2L * ticket.timeout >= refusedTimeout)) {
            refusedAt = now;
            refusedTimeout = ticket.timeout;
        }
        return left < margin;
    }
}
