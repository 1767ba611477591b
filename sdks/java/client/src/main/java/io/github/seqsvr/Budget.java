package io.github.seqsvr;

/**
 * Limits the requests that the client adds because the cluster is slow or busy: second attempts, prompt
 * retries and route polls. Its reserve covers a failover. While a node reports congestion, it pays for none.
 */
final class Budget {
    private static final int RESERVE = 20;
    private static final int PER_SECOND = 2;
    private static final double PER_REPLY = 0.1;

    private double spent;
    private long refilled = Threads.NEVER;
    private long congested = Threads.NEVER;

    synchronized void freeze(long now) {
        congested = now;
    }

    synchronized void thaw() {
        congested = Threads.NEVER;
    }

    /** Records an answered request. */
    synchronized void earn() {
        spent = Math.max(spent - PER_REPLY, 0);
    }

    /** Tells whether one more request may be sent, and if so counts it. */
    boolean spend(long now) {
        return spendUpTo(RESERVE, now);
    }

    /** Like {@code spend}, but leaves half of the reserve to second attempts, which a failover needs. */
    boolean spendSpare(long now) {
        return spendUpTo(RESERVE / 2, now);
    }

    private synchronized boolean spendUpTo(int limit, long now) {
        spent = Math.max(spent - (now - refilled) / 1000.0 * PER_SECOND, 0);
        refilled = now;
        if (spent + 1 > limit || now - congested < Limit.CONGESTED_FOR) {
            return false;
        }
        spent++;
        return true;
    }
}
