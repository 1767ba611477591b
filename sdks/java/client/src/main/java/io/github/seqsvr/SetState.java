package io.github.seqsvr;

/** What the client has learned about how much it may send to one Set. Keys without a route share one. */
final class SetState {
    // Times are in milliseconds.
    private static final int SUSPECT_AFTER = 1000;
    private static final int SUSPECT_EVERY = 5000;

    final Budget budget = new Budget();
    final Dispatcher.Crew crew = new Dispatcher.Crew();
    /** Whether a node has reported the Set as down since it last served a key. */
    volatile boolean down;
    // The delays of the three kinds of calls differ by orders of magnitude, so each has its own window.
    final Window ordinary = new Window(Threads::tryStart);
    final Window exact = new Window(Threads::tryStart);
    final Window reads = new Window(Threads::tryStart);
    private volatile long served = Threads.NEVER;
    private long suspected = Threads.NEVER;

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
    synchronized boolean suspectsNode(long now) {
        if (now - served < SUSPECT_AFTER || now - suspected < SUSPECT_EVERY) {
            return false;
        }
        suspected = now;
        return true;
    }
}
