package io.github.seqsvr;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The threads of all clients. They are daemons, and end when they are idle. */
final class Threads {
    /** A time long before any reading of {@link #now}. Differences from it do not overflow. */
    static final long NEVER = Long.MIN_VALUE / 2;

    static final Executor POOL =
            new ThreadPoolExecutor(0, Integer.MAX_VALUE, 10, TimeUnit.SECONDS, new SynchronousQueue<>(), named("seqsvr"));

    private static final ScheduledThreadPoolExecutor TIMER = new ScheduledThreadPoolExecutor(1, named("seqsvr-timer"));

    static {
        TIMER.setRemoveOnCancelPolicy(true);
        TIMER.setKeepAliveTime(10, TimeUnit.SECONDS);
        TIMER.allowCoreThreadTimeOut(true);
    }

    private Threads() {}

    /** Starts a thread for queued calls, which must not throw. If it fails, a later one serves them, or they time out. */
    static boolean tryStart(Runnable task) {
        try {
            POOL.execute(task);
            return true;
        } catch (OutOfMemoryError e) {
            SeqsvrClient.LOG.log(System.Logger.Level.WARNING, "cannot start a thread", e);
            return false;
        }
    }

    /** Runs a task later. It must not block, or run the application's code. */
    static Future<?> after(long millis, Runnable task) {
        return TIMER.schedule(task, millis, TimeUnit.MILLISECONDS);
    }

    /** Returns monotonic time in milliseconds. */
    static long now() {
        return System.nanoTime() / 1_000_000;
    }

    private static ThreadFactory named(String name) {
        return Thread.ofPlatform().name(name).daemon().inheritInheritableThreadLocals(false).factory();
    }

    /**
     * Runs the application's callbacks. One thread runs them in order, which is cheapest. While they
     * queue up, as behind one that blocks, it gets helpers.
     */
    static final class Callbacks implements Executor {
        private static final int PATIENCE_MILLIS = 5;
        private static final int MANY_THREADS = 128;

        private record Task(Runnable body, long queuedAt) {}

        private final Queue<Task> queue = new ArrayDeque<>();
        private int threads;
        private boolean checkScheduled;
        private Task lastHead;

        @Override
        public synchronized void execute(Runnable body) {
            queue.add(new Task(body, now()));
            if (threads == 0) {
                addThread();
            }
            if (!checkScheduled) {
                checkScheduled = true;
                after(PATIENCE_MILLIS, this::check);
            }
        }

        private synchronized void check() {
            checkScheduled = !queue.isEmpty();
            boolean stuck = queue.peek() == lastHead;
            lastHead = queue.peek();
            if (!checkScheduled) {
                return;
            }
            // A hard limit would deadlock callbacks that wait for other calls.
            if (now() - lastHead.queuedAt >= PATIENCE_MILLIS && (threads < MANY_THREADS || stuck)) {
                int helpers = Math.min(threads, queue.size());
                for (int i = 0; i < Math.min(helpers, MANY_THREADS); i++) {
                    addThread();
                }
            }
            after(PATIENCE_MILLIS, this::check);
        }

        private void addThread() {
            threads++;
            POOL.execute(() -> {
                for (Task task = next(); task != null; task = next()) {
                    task.body.run();
                    Thread.interrupted(); // one callback's interrupt must not reach the next
                }
            });
        }

        private synchronized Task next() {
            if (queue.isEmpty()) {
                threads--;
            }
            return queue.poll();
        }
    }
}
