package io.github.seqsvr;

/**
 * Decides how many keys may be in flight. It grows while a round's mean delay is below the target,
 * and shrinks while it is above. The rules and constants are those of internal/admission, in milliseconds.
 * The resting size is added, because over HTTP a node abandons a commit at the request's timeout.
 *
 * <p>A smaller window does not help against a slow disk or network. So unless a node reports congestion,
 * shrinking is a trial: if the delay outlasts it, the window returns to its size, and accepts that delay.
 */
final class Window {
    private static final int LEAST = 8;
    private static final int INITIAL = 1024;
    /** The room that is kept unused while answers are quick. A surge fills that of all clients at once. */
    private static final int RESTING = 256;
    private static final int MOST = 65_536;
    /** A delay that never counts as queueing. */
    private static final int TARGET = 150;
    /** The shortest time over which delays are averaged. */
    private static final int ROUND_MIN = 25;
    /** How often the window shrinks before it concludes that the delay is not of its making. */
    private static final int TRIAL_ROUNDS = 4;
    /** The idle time after which the window starts afresh. */
    private static final int FORGET_AFTER = 10_000;

    /** Reports that at least one key has been served, and whether the node has said that work is queueing. */
    record Answer(long sent, int keys, boolean congested) {}

    /** A run of slow rounds, with the limit before the first and the shortest delay since. */
    private record Trial(int rounds, int limit, double delay) {}

    private static final class Round {
        final long began;
        /** When a call first had to wait for room. Only later calls meet the whole window ahead of them. */
        long filled;
        boolean congested;
        /** The most keys that were in flight. */
        int peak;
        /** The sum of the delays of all keys. */
        double total;
        long keys;

        Round(long began, long filled) {
            this.began = began;
            this.filled = filled;
        }

        boolean isFull() {
            return filled != Threads.NEVER;
        }
    }

    private int limit = INITIAL;
    /** The part of the delay that is known not to be queueing. */
    private double base;
    private Trial trial;
    private Round round = new Round(Threads.NEVER, Threads.NEVER);
    /** When the limit last fell. Work that began earlier says nothing about the new limit. */
    private long shrunk = Threads.NEVER;

    int limit() {
        return limit;
    }

    /** Records that a call is waiting for room. */
    void noteFull(long now) {
        if (!round.isFull()) {
            round.filled = now;
        }
    }

    void answered(long now, Answer answer, int inFlight) {
        if (answer.sent < shrunk) {
            return;
        }
        if (answer.sent - round.began > FORGET_AFTER) {
            limit = INITIAL;
            trial = null;
            round = new Round(answer.sent, round.filled);
        }
        round.total += (now - answer.sent) * answer.keys;
        round.keys += answer.keys;
        round.peak = Math.max(round.peak, inFlight);
        round.congested |= answer.congested;
        if (answer.sent < round.began || answer.sent <= round.filled || now - round.began < ROUND_MIN) {
            return;
        }
        adapt(now, round.total / round.keys);
        round = new Round(now, Threads.NEVER);
    }

    /** Records that a node was too busy for keys that were sent at the given time. */
    void refused(long now, long sent, int inFlight) {
        if (sent < shrunk) {
            return;
        }
        shrink(now, inFlight, 0.5);
        trial = null;
        round = new Round(now, Threads.NEVER);
    }

    private void adapt(long now, double delay) {
        base = Math.min(base, delay);
        if (!round.isFull() && !round.congested && base < delay / 2) {
            base += (delay / 2 - base) / 8; // The target comes to lie above the delay of calm times.
        }
        // If the delay is all queueing, this factor takes it to the target. A commit may wait for the one before it.
        double factor = (TARGET + 2 * base) / delay;
        Trial before = trial;
        trial = null;
        if (factor >= 1) {
            grow(factor, delay);
        } else if (round.congested) {
            base *= 0.75; // It may stem from a trial that the load of others has misled.
            shrink(now, round.peak, factor);
        } else if (limit < INITIAL && now - shrunk > FORGET_AFTER) {
            limit = INITIAL; // It was only resting, and a slow disk or network needs the room.
        } else if (before != null && before.rounds == TRIAL_ROUNDS) {
            limit = before.limit;
            base = Math.min(before.delay, delay);
        } else if (before != null) {
            trial = new Trial(before.rounds + 1, before.limit, Math.min(before.delay, delay));
            shrink(now, limit, 0.5);
        } else if (round.isFull()) {
            trial = new Trial(1, limit, delay);
            shrink(now, limit, factor);
        }
    }

    /** Room that is not used is not proven, so such a window returns to its initial or resting size. */
    private void grow(double factor, double delay) {
        int grown = (int) (limit * Math.min(Math.sqrt(factor), 2)) + 1;
        if (round.isFull()) {
            limit = Math.min(grown, MOST);
        } else if (limit > Math.max(INITIAL, 2 * round.peak)) {
            limit = Math.max(limit - limit / 16, INITIAL);
        } else if (limit <= INITIAL) {
            int forBursts = (int) Math.round(2 * INITIAL * delay / TARGET); // A burst needs more room at a longer delay.
            int needed = Math.max(Math.max(RESTING, forBursts), 2 * round.peak);
            limit = Math.min(round.congested ? limit : grown, Math.min(needed, INITIAL));
        }
    }

    /** Sets the limit to a part of the room that was in use. */
    private void shrink(long now, int used, double factor) {
        double part = Math.min(Math.max(factor, 0.5), 0.9);
        limit = Math.max((int) (Math.min(limit, used) * part), LEAST);
        shrunk = now;
    }
}
