package io.github.seqsvr;

/**
 * Decides how many keys may be in flight to a Set. Without evidence of congestion, the limit grows whenever
 * a call would have to wait. With evidence, it is the number of keys that the Set answers in the target delay.
 *
 * <p>The monitor of its Window guards it. sdks/DESIGN.md gives the reasons for the constants.
 * Times are in milliseconds.
 */
final class Limit {
    static final int TARGET_DELAY = 150;
    /** How long evidence of congestion lasts. */
    static final int CONGESTED_FOR = 1000;

    private static final int LEAST = 8;
    private static final int INITIAL = 1024;
    private static final int CEILING = 32_768;
    private static final int ROUND_MIN = 25;
    private static final int LAG_MAX = 20;
    private static final int SILENT_AFTER = 500;

    /**
     * Describes a reply.
     *
     * @param sent when the request was written
     * @param keys how many keys the reply has served, which may be 0
     * @param congested whether the node has reported congestion
     * @param full whether the request could hold no more keys
     */
    record Answer(long sent, int keys, boolean congested, boolean full) {}

    /** A period over which the rate of answers is measured. */
    private static final class Round {
        /** The time during which the answered requests were in flight. It leaves out idle time. */
        long busy;
        long keys;
        /** The most keys that were in flight. */
        int peak;
        /** The shortest delay of a request. */
        long shortest = Long.MAX_VALUE;
    }

    int keys = INITIAL;
    /** When a call last ran out of time. */
    long missed = Threads.NEVER;
    /** When a node last reported congestion or refused a request. */
    private long reported = Threads.NEVER;
    /** Set until a key is served without a report, because a swamped client may get no reply in time. */
    private boolean unrevoked;
    /** When a key was last served although the client could not send calls as fast as they arrived. */
    private long saturated = Threads.NEVER;
    private long halved = Threads.NEVER;
    private long lastAnswer = Threads.NEVER;
    /** The part of a request's delay that is not queueing. */
    private double base = Double.POSITIVE_INFINITY;
    private Round round = new Round();

    boolean isCongested(long now) {
        return now - reported < CONGESTED_FOR || now - missed < CONGESTED_FOR && (unrevoked || now - saturated < CONGESTED_FOR);
    }

    /** Whether a congested Set has stopped replying. It may be down, and must not hold up the keys of other Sets. */
    boolean isSilent(long now) {
        return isCongested(now) && now - Math.max(reported, lastAnswer) >= SILENT_AFTER;
    }

    /**
     * Runs while calls wait, and tells whether the limit could grow. A long lag shows that the process is
     * short of CPU. More calls would then only delay the replies that may report a surge.
     */
    boolean review(long now, long lag, int inFlight) {
        if (lag > LAG_MAX) {
            saturated = lastAnswer;
            return false;
        }
        if (isCongested(now) || keys >= CEILING) {
            return false;
        }
        keys = Math.clamp(Math.max(keys, 2 * inFlight), INITIAL, CEILING);
        return true;
    }

    /** Records that a node was too busy. A request from before the last halving says nothing about the new limit. */
    void refused(long now, long sent, int inFlight) {
        reported = now;
        unrevoked = true;
        if (sent > halved) {
            keys = Math.max(Math.min(keys, inFlight) / 2, LEAST);
            halved = now;
        }
    }

    void answered(long now, Answer answer, int inFlight) {
        if (answer.congested) {
            reported = now;
            unrevoked = true;
        }
        if (answer.keys == 0) {
            return;
        }
        unrevoked = answer.congested;
        if (answer.full) {
            saturated = now;
        }
        long delay = now - answer.sent;
        round.shortest = Math.min(round.shortest, delay);
        round.busy += Math.min(delay, now - lastAnswer);
        round.keys += answer.keys;
        round.peak = Math.max(round.peak, inFlight);
        lastAnswer = now;
        if (round.busy >= Math.max(delay, ROUND_MIN)) {
            endRound(now);
            round = new Round();
        }
    }

    private void endRound(long now) {
        base = Math.min(base, round.shortest);
        if (now - reported >= CONGESTED_FOR) {
            base += (round.shortest - base) / 4;
        }
        if (!isCongested(now)) {
            // Room that is not used is given up, so that an old burst does not leave the next surge unbounded.
            keys = Math.clamp(2 * round.peak, INITIAL, CEILING);
            return;
        }
        int fit = Math.max((int) (round.keys * (TARGET_DELAY + base) / round.busy) + 1, LEAST);
        // A client that stays within the fit is not the cause of the queue, so it keeps some room for a burst.
        keys = round.peak > fit ? fit : Math.max(fit, Math.min(keys, INITIAL));
    }
}
