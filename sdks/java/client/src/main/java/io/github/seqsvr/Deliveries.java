package io.github.seqsvr;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Counts the finished calls whose callers have not resumed yet. Callers often call again at once, so
 * a request that waits for them carries all of them. Otherwise the first would leave nearly alone,
 * and the rest would wait for its reply.
 */
final class Deliveries {
    private static final long MAX_WAIT_NANOS = 2_000_000;

    private final AtomicInteger pending = new AtomicInteger();

    void add() {
        pending.incrementAndGet();
    }

    /** Returns true for the last pending delivery, whose caller must then call {@link #wake}. */
    boolean remove() {
        return pending.decrementAndGet() == 0;
    }

    synchronized void wake() {
        notifyAll();
    }

    synchronized void await() {
        try {
            if (pending.get() > 0) {
                TimeUnit.NANOSECONDS.timedWait(this, MAX_WAIT_NANOS);
            }
        } catch (InterruptedException _) {
            // The wait only saves work, and the thread must go on to serve its lines.
        }
    }
}
