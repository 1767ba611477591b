package io.github.seqsvr;

import java.security.SecureRandom;
import java.util.UUID;

/**
 * Generates request IDs in the format of sdks/DESIGN.md. The IDs of a run count up, so
 * that the stores can tell whether they may have evicted one. A copy of this process that starts from
 * a snapshot has the same run and count, but draws another salt.
 */
final class RequestIds {
    private static final long PREFIX = 0xe55e951d_007a_9000L;
    private static final long RUN_MASK = 0x7fffff_000000_0000L;
    private static final long HIGH_SALT_MASK = 0xfffL;
    private static final long LOW_SALT_MASK = 0xffffff_0000L;
    private static final int RUN_LENGTH = 0x10000;
    private static final long RUN_PAUSE_MILLIS = 60_000;
    /** On Linux, it mixes recent bytes of the kernel into every result. */
    private static final SecureRandom RANDOM = new SecureRandom();

    private static long run;
    private static int next = RUN_LENGTH;
    private static long usedAt;

    private RequestIds() {}

    static synchronized String next() {
        long now = System.currentTimeMillis(); // The monotonic clock may stand still in a snapshot.
        if (next == RUN_LENGTH || now - usedAt > RUN_PAUSE_MILLIS) {
            run = RANDOM.nextLong() & RUN_MASK;
            next = 0;
        }
        usedAt = now;
        long salt = RANDOM.nextLong();
        return new UUID(PREFIX | (salt & HIGH_SALT_MASK), run | (salt & LOW_SALT_MASK) | next++).toString();
    }

    /** Another process may be ahead in that run, so that the stores would refuse the next IDs too. */
    static synchronized void endRunOf(String expiredId) {
        if ((UUID.fromString(expiredId).getLeastSignificantBits() & RUN_MASK) == run) {
            next = RUN_LENGTH;
        }
    }
}
