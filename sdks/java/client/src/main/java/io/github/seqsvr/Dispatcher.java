package io.github.seqsvr;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.SequencedSet;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Coalesces entries into requests, and retries them.
 *
 * <p>An entry waits in the <i>line</i> of its key. A line is in exactly one state: ready in a lane, held
 * by a request, or pausing before a retry. So a key keeps its order: only an overdue request can still
 * be under way, and each later one starts with the same entries. A <i>lane</i> has the lines whose
 * first entries can share a request. A line follows a new route only between requests.
 *
 * <p>The monitor guards the lines, lanes and crews. A job belongs to the thread that holds its line.
 */
final class Dispatcher implements Backend {
    /** The most keys in a request. */
    private static final int MAX_KEYS = 1000;
    private static final int REQUESTS_PER_SET = 32;
    private static final int REQUESTS_PER_LANE = 2;
    private static final int FEW_KEYS = 8;

    private record Line(Object name, Queue<Job> jobs) {}

    private record LineName(Operation operation, String space, String key) {}

    /** Retries and large calls have their own lanes, so that they do not hold up the other keys. */
    private record LaneName(Router.Route route, Job.Group group, boolean retry, boolean detour, boolean large) {}

    /** The threads that send the requests of one Set. */
    static final class Crew {
        /** The lanes that can send a request now, in the order in which they get their turn. */
        private final SequencedSet<Lane> runnable = new LinkedHashSet<>();
        private int workers;
        /** How many of the workers are about to take a batch. */
        private int taking;
    }

    private static final class Lane {
        final LaneName name;
        final Queue<Line> ready = new ArrayDeque<>();
        int requests;
        int keysInFlight;

        Lane(LaneName name) {
            this.name = name;
        }

        /**
         * Under light load, a second request saves waiting. Under heavy load, it would split the callers
         * into two groups for good and double the servers' work, so it starts only if it is full.
         */
        boolean canSend() {
            return !ready.isEmpty() && requests < REQUESTS_PER_LANE && (keysInFlight < FEW_KEYS || ready.size() >= MAX_KEYS);
        }
    }

    /** The lines that a request holds, and those of their jobs that it carries. */
    private record Batch(Lane lane, List<Line> lines, List<Job> jobs) {}

    private final Cluster cluster;
    private final Deliveries deliveries;
    private final Map<Object, Line> lines = new HashMap<>();
    private final Map<LaneName, Lane> lanes = new HashMap<>();

    Dispatcher(Cluster cluster, Deliveries deliveries) {
        this.cluster = cluster;
        this.deliveries = deliveries;
    }

    @Override
    public Router router() {
        return cluster.router;
    }

    @Override
    public synchronized void submit(List<Entry> entries) {
        for (Entry entry : entries) {
            // A key's writes share a line, and reads do not wait for them. ID calls share nothing.
            Operation operation = entry.operation == Operation.ADVANCE ? Operation.ALLOC : entry.operation;
            Object name = operation.hasKeys() ? new LineName(operation, entry.space, entry.args.key()) : entry;
            Line line = lines.get(name);
            if (line == null) {
                line = new Line(name, new ArrayDeque<>(2));
                lines.put(name, line);
                line.jobs.add(new Job(entry));
                release(line);
            } else {
                line.jobs.add(new Job(entry));
                String setDown = line.jobs.element().setDown;
                if (setDown != null) { // The line is backing off, and the call's other keys must not wait for it.
                    entry.permit.setDown(entry, setDown);
                }
            }
        }
    }

    @Override
    public Feed feed(String space, Watch watch) {
        return new StreamFeed(cluster, space, watch);
    }

    @Override
    public void close() {
        cluster.close();
    }

    /** Puts a line into the lane of its first unfinished job, or forgets it. */
    private synchronized void release(Line line) {
        while (!line.jobs.isEmpty() && !line.jobs.element().entry.isSendable()) {
            line.jobs.remove();
        }
        Job head = line.jobs.peek();
        if (head == null) {
            lines.remove(line.name);
            return;
        }
        Entry entry = head.entry;
        boolean stale = entry.permit.generation != router().generation();
        Router.Route route = stale ? router().lookup(entry.space, entry.args.key()) : entry.route;
        boolean large = head.failures == 0 && entry.permit.routes.length > Window.LARGE_CALL;
        LaneName name = new LaneName(route, head.group, head.failures > 0, head.detour, large);
        Lane lane = lanes.computeIfAbsent(name, Lane::new);
        lane.ready.add(line);
        schedule(lane);
    }

    private void schedule(Lane lane) {
        Crew crew = lane.name.route.state().crew;
        if (lane.canSend()) {
            crew.runnable.add(lane);
        } else if (lane.requests == 0) {
            lanes.remove(lane.name);
        }
        boolean needsWorker = !crew.runnable.isEmpty() && crew.taking == 0 && crew.workers < REQUESTS_PER_SET;
        if (needsWorker && Threads.tryStart(() -> work(crew))) {
            crew.workers++;
            crew.taking++;
        }
    }

    private void work(Crew crew) {
        for (Batch batch = take(crew); batch != null; batch = take(crew)) {
            Batch held = batch;
            LaneName name = batch.lane.name;
            boolean full = !canGrow(batch, batch.jobs.stream().mapToInt(Job::size).sum());
            Attempt attempt = new Attempt(cluster, name.route, name.detour, batch.jobs, full, n -> retire(crew, held, n));
            List<Object> outcomes = attempt.send();
            if (attempt.isOverdue()) {
                attempt.settleLate(outcomes);
                return;
            }
            synchronized (this) {
                crew.taking++; // the callers' next calls are left for this worker
            }
            finish(batch, attempt.settle(outcomes));
            if (batch.jobs.size() > 1) {
                deliveries.await();
            }
        }
    }

    /** Frees the lines and the place of a worker whose attempt is overdue. Its thread only listens from now on. */
    private synchronized void retire(Crew crew, Batch batch, int failures) {
        crew.workers--;
        finish(batch, failures);
    }

    /** Takes as many jobs of the next lane as fit in a request. Null ends the worker. */
    private synchronized Batch take(Crew crew) {
        crew.taking--;
        if (crew.runnable.isEmpty()) {
            crew.workers--;
            return null;
        }
        Lane lane = crew.runnable.getFirst();
        crew.runnable.remove(lane);
        lane.requests++;
        Batch batch = new Batch(lane, new ArrayList<>(), new ArrayList<>());
        int bytes = 0;
        while (!lane.ready.isEmpty() && canGrow(batch, bytes)) {
            Line line = lane.ready.remove();
            batch.lines.add(line);
            for (Job job : line.jobs) {
                if (!job.group.equals(lane.name.group) || !canGrow(batch, bytes)) {
                    break;
                }
                if (job.entry.isSendable()) {
                    batch.jobs.add(job);
                    bytes += job.size();
                }
            }
        }
        lane.keysInFlight += batch.lines.size();
        schedule(lane);
        return batch;
    }

    private static boolean canGrow(Batch batch, int bytes) {
        return batch.jobs.size() < MAX_KEYS && bytes < Cluster.MAX_KEY_LIST_BYTES;
    }

    private static Job firstRetry(Line line) {
        return line.jobs.stream().filter(job -> job.failures > 0 && job.entry.isSendable()).findFirst().orElse(null);
    }

    private synchronized void finish(Batch batch, int failures) {
        List<Line> pausing = new ArrayList<>();
        List<Line> pausingLong = new ArrayList<>();
        for (Line line : batch.lines) {
            Job retried = failures > 0 ? firstRetry(line) : null;
            if (retried != null) {
                (retried.longBackoff ? pausingLong : pausing).add(line);
            } else {
                release(line);
            }
        }
        // The lines share a timer, so that the keys of a call are retried together.
        if (!pausingLong.isEmpty()) {
            int pause = ThreadLocalRandom.current().nextInt(Attempt.LONG_BACKOFF_MIN, Attempt.LONG_BACKOFF_MAX);
            Threads.after(pause, () -> releaseAll(pausingLong));
        }
        if (!pausing.isEmpty()) {
            Threads.after(Cluster.backoff(failures), () -> releaseAll(pausing));
        }
        batch.lane.requests--;
        batch.lane.keysInFlight -= batch.lines.size();
        schedule(batch.lane);
    }

    private synchronized void releaseAll(List<Line> paused) {
        paused.forEach(this::release);
    }
}
