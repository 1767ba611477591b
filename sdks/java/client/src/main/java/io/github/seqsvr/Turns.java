package io.github.seqsvr;

import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Paces the starts of a watch's streams. If all of a million keys were sent at once, the nodes would
 * refuse most of them, and the rest would time out and begin again.
 */
final class Turns {
    /** How many large streams of a watch may be starting at once. */
    private static final int MAX_TURNS = 2;
    /** How long a stream may keep its turn, so that keys without an answer stop no others. */
    private static final int TURN_MILLIS = 5000;

    private final Semaphore free = new Semaphore(MAX_TURNS, true);

    /** Waits for a turn, and returns the action that ends it. The action may be run more than once. */
    Runnable take() throws InterruptedException {
        free.acquire();
        AtomicBoolean ended = new AtomicBoolean();
        Runnable end = () -> {
            if (!ended.getAndSet(true)) {
                free.release();
            }
        };
        Threads.after(TURN_MILLIS, end);
        return end;
    }
}
