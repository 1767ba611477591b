package io.github.seqsvr;

/**
 * Limits the requests that the client adds because the cluster is slow or busy: second attempts, prompt
 * retries and route polls. Its reserve covers a failover. While a node reports congestion, it pays only for a
 * second attempt after a silence that congestion cannot explain.
 */
final class Budget {
    private static final int RESERVE = 20;
    private static final int PER_SECOND = 2;
    private static final double PER_REPLY = 0.1;
    /** How long a node's report of congestion holds, in milliseconds. */
    static final int CONGESTED_FOR = 1000;

    private double spent;
    private long refilled = Threads.NEVER;
    private long congested = Threads.NEVER;

    synchronized void freeze(long now) {
        congested = now;
    }

    synchronized boolean isFrozen(long now) {
        return now - congested < CONGESTED_FOR;
    }

    /** Records an answered request. */
    synchronized void earn() {
        spent = Math.max(spent - PER_REPLY, 0);
    }

    /** Tells whether one more request may be sent, and if so counts it. */
    boolean spend(long now) {
        return spend(now, false);
    }

    synchronized boolean spend(long now, boolean evenIfFrozen) {
        refill(now);
        if (spent + 1 > RESERVE || isFrozen(now) && !evenIfFrozen) {
            return false;
        }
        spent++;
        return true;
    }

    /** Like {@code spend}, but leaves half of the reserve to second attempts, which a failover needs. */
    synchronized boolean spendSpare(long now) {
        refill(now);
        return spent + 1 <= RESERVE / 2.0 && spend(now);
    }

    private void refill(long now) {
        spent = Math.max(spent - (now - refilled) / 1000.0 * PER_SECOND, 0);
        refilled = now;
    }
}
