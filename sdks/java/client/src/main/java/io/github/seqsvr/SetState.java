package io.github.seqsvr;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** What the client has learned about how much it may send to one Set. Keys without a route share one. */
final class SetState {
    /** How often waiting calls are reviewed while no reply arrives. Times are in milliseconds. */
    private static final int REVIEW_EVERY = 50;
    private static final int DOUBT_AFTER = 1000;
    private static final int DOUBT_EVERY = 5000;

    final Budget budget = new Budget();
    final Dispatcher.Crew crew = new Dispatcher.Crew();
    /** Whether a node has reported the Set as down since it last served a key. */
    volatile boolean down;
    private final Gate allocations = new Gate();
    private final Gate reads = new Gate();
    /** The gates that have a thread for their waiting calls. A gate joins and leaves under its own monitor. */
    private final Set<Gate> attended = ConcurrentHashMap.newKeySet();
    private volatile long served = Threads.NEVER;
    private long doubted = Threads.NEVER;

    Gate gateOf(Operation operation) {
        return operation.writes() ? allocations : reads;
    }

    /** Records a reply that has served a key. */
    void served(long now) {
        served = now;
        down = false;
        budget.earn();
    }

    /**
     * Tells whether to ask another node about a Set that is said to be down. A node that is cut off
     * says so of every Set, and differs from a healthy one only in that it serves nothing.
     */
    synchronized boolean doubtsNode(long now) {
        if (now - served < DOUBT_AFTER || now - doubted < DOUBT_EVERY) {
            return false;
        }
        doubted = now;
        return true;
    }

    /** Another thread decides the ticket. */
    void enqueue(Gate gate, Gate.Ticket ticket) {
        synchronized (gate) {
            gate.enqueue(Threads.now(), ticket);
            if (!attended.contains(gate) && Threads.tryStart(() -> admit(gate))) {
                attended.add(gate);
            }
        }
    }

    void leave(Gate gate, Gate.Ticket ticket) {
        synchronized (gate) {
            gate.leave(ticket);
            gate.notifyAll();
        }
    }

    /** Decides the waiting calls in order, and outside all monitors, until none is left. */
    private void admit(Gate gate) {
        while (true) {
            Gate.Ticket ticket;
            boolean admitted;
            synchronized (gate) {
                ticket = awaitNext(gate);
                if (ticket == null) {
                    attended.remove(gate);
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

    private static Gate.Ticket awaitNext(Gate gate) {
        Gate.Ticket ticket = gate.next(Threads.now());
        while (ticket == null && gate.isCrowded()) {
            try {
                gate.wait(REVIEW_EVERY);
            } catch (InterruptedException e) {
                // The thread must go on to serve the queue.
            }
            ticket = gate.next(Threads.now());
        }
        return ticket;
    }
}
