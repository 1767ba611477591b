package io.github.seqsvr;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.function.IntConsumer;

/**
 * One request for jobs of the same group, and what its reply means for each of them.
 *
 * <p>An attempt without a reply after its wait is <i>overdue</i>, if the budget allows a second one. Its jobs
 * are then retried as after any failure, but it keeps listening, and the first result for an entry counts.
 *
 * <p>It listens even after its calls have ended. Closing the connection would cost a slow node another
 * handshake, and lose the reply that reports its congestion.
 */
final class Attempt {
    /** The bounds of the pause before a retry that is not prompt, in milliseconds. */
    static final int LONG_BACKOFF_MIN = 125;
    static final int LONG_BACKOFF_MAX = 250;

    /** How many waits of silence an attempt outlasts before its connection is closed. */
    private static final int MAX_WAITS = 8;
    /** A silence that congestion does not explain, whatever the Set's other nodes report. */
    private static final int DEAD_AFTER_WAITS = 3;
    /** The longest that a node may work on a request. */
    private static final int MAX_NODE_TIMEOUT_MILLIS = 5000;

    private final Cluster cluster;
    private final Router.Route route;
    private final Cluster.Node node;
    private final List<Job> jobs;
    /** Whether the request could hold no more keys. */
    private final boolean full;
    private final IntConsumer onOverdue;
    private Entry head;
    /** Null for an ID call. */
    private Window window;
    private Connection connection;
    private int waitMillis;
    private int waits;
    private boolean sent;
    private boolean overdue;
    private Hints hints = Hints.NONE;
    private long sentAt;
    /** Whether the node has answered for each key, and not for the request as a whole. */
    private boolean itemized;

    /** {@code onOverdue} takes over the jobs, and gets the same count as {@link #settle} returns. */
    Attempt(Cluster cluster, Router.Route route, boolean detour, List<Job> jobs, boolean full, IntConsumer onOverdue) {
        this.cluster = cluster;
        this.jobs = jobs;
        this.full = full;
        this.onOverdue = onOverdue;
        this.route = route;
        boolean down = route.state().down;
        if (route.owner() != null && route.owner().reachable && !detour && !down) {
            node = route.owner();
        } else {
            node = route.choice() == null ? cluster.current() : route.choice().pick(Threads.now(), down);
        }
    }

    /** Returns a value or a Failure for each job. */
    List<Object> send() {
        window = jobs.isEmpty() ? null : route.windowOf(jobs.getFirst().entry.operation);
        long now = Threads.now();
        if (isCongested(now)) {
            jobs.forEach(job -> refuseIfLate(job.entry, now, 0, "not sent: the Set is overloaded"));
            jobs.removeIf(job -> !job.entry.isSendable());
        }
        if (jobs.isEmpty()) {
            return List.of();
        }
        head = jobs.getFirst().entry;
        int failures = 0;
        for (Job job : jobs) {
            job.entry.beginAttempt(node.name);
            failures = Math.max(failures, job.failures);
        }
        // A failover may meet two bad nodes in a row, and the late replies of the first raise the estimate.
        // So only slow keys wait longer in a resend, or for a node that has not proved itself yet.
        boolean adaptive = failures == 0 && node.proven || jobs.stream().allMatch(job -> job.slow);
        waitMillis = cluster.attemptTimeout(failures, adaptive ? topic() : "");
        Cluster.Request request = new Cluster.Request(head.operation.method(), head.operation.path(head.args.key()),
                this::encode, waitMillis, this::keepWaiting, null, this::use);
        try {
            List<Object> outcomes = decode(cluster.send(node, request, this::hear));
            itemized = true;
            measure(outcomes);
            observe(outcomes);
            return outcomes;
        } catch (Failure failure) {
            observe(List.of(failure));
            return Collections.nCopies(jobs.size(), failure);
        } finally {
            if (!isOverdue()) {
                jobs.forEach(job -> job.connection = null);
            }
        }
    }

    boolean isOverdue() {
        return overdue;
    }

    /** Returns the highest failure count among the jobs that must pause before a retry, or 0. */
    int settle(List<Object> outcomes) {
        List<Entry> served = new ArrayList<>(outcomes.size());
        Map<Job, Failure> retries = new LinkedHashMap<>();
        for (int i = 0; i < outcomes.size(); i++) {
            Job job = jobs.get(i);
            job.setDown = null;
            if (!(outcomes.get(i) instanceof Failure failure)) {
                served.add(job.entry);
                job.entry.finish(outcomes.get(i));
                continue;
            }
            job.entry.attemptFailed(failure, node.url.getAuthority());
            if (!failure.retryable()) {
                job.entry.refused(failure);
                if (!job.entry.isSendable()) {
                    continue;
                }
            }
            retries.put(job, failure);
        }
        // This may fail other entries of the request, which by now no longer count as in flight.
        served.forEach(entry -> entry.permit.served(entry));
        return retries.isEmpty() ? 0 : planRetries(retries);
    }

    /** Decides where and how soon failed jobs are sent again, and returns their highest failure count. */
    private int planRetries(Map<Job, Failure> retries) {
        SetState state = route.state();
        long now = Threads.now();
        // A node that is cut off reports its own Set as down, so the first such report only sends the jobs elsewhere.
        boolean own = route.choice() != null && route.choice().owns(node);
        boolean credible = state.down || !own || jobs.stream().anyMatch(job -> job.detour);
        for (Failure cause : retries.values()) {
            if (cause.setDown && credible ? state.suspectsNode(now) : !cause.overloaded) {
                cluster.avoid(route.choice(), node, cause, connection);
                break;
            }
        }
        boolean prompt = retries.values().stream().noneMatch(cause -> cause.status == 429 || cause.status == 504)
                || state.budget.spendSpare(now);
        long earliestAnswer = now + LONG_BACKOFF_MAX + (window == null ? 0 : window.latency.bound());
        retries.forEach((job, cause) -> {
            Entry entry = job.entry;
            boolean down = cause.setDown && credible;
            // The long back-off must not use up the only chance to learn a number that may exist.
            boolean urgent = !prompt && entry.isUncertain() && !job.usedUrgentRetry
                    && entry.permit.deadline < earliestAnswer;
            job.usedUrgentRetry |= urgent;
            job.longBackoff = down || !(prompt || urgent);
            if (down) {
                state.down |= route.choice() != null;
                job.setDown = cause.getMessage();
                entry.permit.setDown(entry, cause.getMessage());
            } else if (cause.overloaded) {
                // After one timeout, the node may have just been cut off. After two, the commit needs more time.
                job.slow |= cause.uncertain && job.timedOut;
                job.timedOut |= cause.uncertain;
                refuseIfLate(entry, now, LONG_BACKOFF_MIN, cause.getMessage());
            } else {
                job.slow |= itemized;
                job.detour = true;
                job.failures++;
            }
            // Failures that are not the node's move a job to the retries, but do not lengthen its waits.
            job.failures = Math.max(job.failures, 1);
        });
        return retries.keySet().stream().mapToInt(job -> job.failures).max().orElse(0);
    }

    /** Tells the window and the budget what a reply shows. */
    private void observe(List<Object> outcomes) {
        int served = (int) outcomes.stream().filter(outcome -> !(outcome instanceof Failure)).count();
        boolean overloaded = outcomes.stream().anyMatch(outcome -> outcome instanceof Failure failure && failure.overloaded);
        boolean congested = hints.congested();
        long now = Threads.now();
        if (congested || overloaded) {
            route.state().budget.freeze(now);
        }
        if (window != null) {
            if (overloaded) {
                window.refused(now, sentAt);
            }
            // The congestion of a node that reports a Set as down comes from the calls of other Sets.
            window.answered(now, new Limit.Answer(sentAt, served, congested && !route.state().down, full));
        }
        if (served == 0) {
            return;
        }
        route.state().served(now);
        if (route.choice() != null) {
            route.choice().served(now, hints.preferred());
        }
    }

    /**
     * Takes only the results from an overdue attempt, because its jobs have passed to the next one. That
     * one may have gone to a failed node, so it is given up if this node has proved to be the quicker.
     */
    void settleLate(List<Object> outcomes) {
        for (int i = 0; i < outcomes.size(); i++) {
            Job job = jobs.get(i);
            if (!(outcomes.get(i) instanceof Failure) && !job.entry.isDone()) {
                if (route.choice() == null) {
                    cluster.returnTo(node);
                } else {
                    route.choice().returnTo(node);
                }
                job.entry.finish(outcomes.get(i));
                job.entry.permit.served(job.entry);
                Connection next = job.connection;
                if (next != null) {
                    next.close();
                }
            }
            job.entry.overdueAttemptEnded();
        }
    }

    private void hear(Hints heard) {
        hints = heard;
        jobs.forEach(job -> job.entry.replied(node.name, heard.nodeNanos()));
    }

    private void use(Connection used) {
        connection = used;
        if (route.choice() == null) {
            // If routes have come since the keys were queued, no later call would use this connection to a seed.
            Choice routed = cluster.router.lookup(head.space, head.args.key()).choice();
            if (routed != null && !routed.owns(node)) {
                used.retired = true;
            }
        }
        jobs.forEach(job -> job.connection = used);
    }

    private boolean keepWaiting() {
        waits++;
        if (!overdue && mayMoveOn()) {
            becomeOverdue();
        }
        return waits < MAX_WAITS;
    }

    /** Calls that were never sent move on for free. */
    private boolean mayMoveOn() {
        if (waits >= DEAD_AFTER_WAITS) {
            route.state().budget.thaw();
        }
        return !sent && isAwaited() || route.state().budget.spend(Threads.now());
    }

    private void becomeOverdue() {
        overdue = true;
        connection.late = true;
        jobs.forEach(job -> job.connection = null);
        if (sent) {
            jobs.forEach(job -> job.entry.attemptIsOverdue());
        }
        onOverdue.accept(settle(Collections.nCopies(jobs.size(), Failure.silence(waitMillis, sent))));
        if (!sent) {
            jobs.clear(); // It is still connecting, and only leaves its connection to a later request.
        }
    }

    private boolean isAwaited() {
        return jobs.stream().anyMatch(job -> !job.entry.isDone());
    }

    /** Latency is estimated for each Set, operation and space, because only some of them wait for a commit. */
    private String topic() {
        return route.set() + " " + head.operation.text + " " + head.space;
    }

    /** A sample is at most the wait, so that one outage does not slow the next failover much. */
    private void measure(List<Object> outcomes) {
        if (isAwaited() && outcomes.stream().noneMatch(Failure.class::isInstance)) {
            node.proven = true;
            cluster.recordLatency(topic(), Math.min(Threads.now() - sentAt, waitMillis));
        }
    }

    private boolean countsAreEqual() {
        return jobs.stream().allMatch(job -> job.entry.args.count() == head.args.count());
    }

    /** Returns null if all calls have ended. */
    private String encode() {
        long nanoTime = System.nanoTime();
        jobs.removeIf(job -> !job.entry.markSent(nanoTime));
        if (jobs.isEmpty()) {
            return null;
        }
        sent = true;
        sentAt = Threads.now();
        Map<String, Object> body = new HashMap<>(head.args.shared());
        if (!head.operation.hasKeys()) {
            return body.isEmpty() ? "" : Json.write(body);
        }
        body.put("space", head.space);
        body.put("keys", column(entry -> entry.args.key()));
        body.put("partial", true);
        body.put("timeout_ms", Math.min(nodeTimeout(), timeLeft()));
        if (head.operation == Operation.ALLOC) {
            body.put("request_ids", column(Entry::requestId));
            if (countsAreEqual()) {
                body.put("n", head.args.count());
            } else {
                body.put("counts", column(entry -> entry.args.count()));
            }
        } else if (head.operation == Operation.DIFF) {
            body.put("last", column(entry -> entry.args.last()));
        }
        return Json.write(body);
    }

    private boolean isCongested(long now) {
        return window != null && window.isCongested(now);
    }

    /**
     * Refuses an entry that a congested Set would answer too late, if it were sent after the given pause.
     * A number that may exist is still worth asking for.
     */
    private void refuseIfLate(Entry entry, long now, int pause, String message) {
        long left = entry.permit.deadline - now - pause;
        if (window != null && !entry.isUncertain() && left < window.timeNeeded(now, entry.permit.timeout)) {
            window.missed(now);
            entry.giveUp("busy", message);
        }
    }

    /**
     * A congested node must know when the first caller leaves, to refuse a request that has queued for too long.
     * A caller with too little time, or with far less than the others, must not shorten theirs.
     */
    private int timeLeft() {
        if (!isCongested(sentAt)) {
            return Integer.MAX_VALUE;
        }
        long[] times = jobs.stream().mapToLong(job -> job.entry.permit.deadline - sentAt).toArray();
        long longest = Arrays.stream(times).max().orElse(0);
        long enough = Math.max(window.latency.bound(), longest / 4);
        return (int) Math.max(1, Arrays.stream(times).filter(time -> time >= enough).min().orElse(longest));
    }

    /**
     * A node gives up before the wait ends, so that one slow key does not hold back the others'
     * results. If there are no such others, it may finish a slow commit instead. A resend to a node that
     * is cut off should fail early, so it gets that time only once a node has found the key slow.
     */
    private int nodeTimeout() {
        boolean alone = jobs.stream().allMatch(job -> job.failures == 0 && job.entry.args.key().equals(head.args.key()));
        if (alone || jobs.stream().allMatch(job -> job.slow)) {
            return MAX_NODE_TIMEOUT_MILLIS;
        }
        // A commit that the node abandons still takes its numbers, and there is no second attempt to make way for.
        // The congestion may have been reported by another node, and this one may be cut off.
        long factor = node.proven && isCongested(sentAt) ? 2 : 1;
        return (int) Math.min(MAX_NODE_TIMEOUT_MILLIS, factor * waitMillis - cluster.transitMillis());
    }

    private List<Object> column(Function<Entry, Object> field) {
        List<Object> values = new ArrayList<>(jobs.size());
        for (Job job : jobs) {
            values.add(field.apply(job.entry));
        }
        return values;
    }

    /** Returns a value or a Failure for each job. */
    private List<Object> decode(String text) throws Failure {
        List<Object> outcomes = new ArrayList<>(jobs.size());
        try {
            Json reply = Json.parse(head.operation == Operation.READY ? "{}" : text); // that reply is plain text
            for (Json result : head.operation.hasKeys() ? reply.list("results", Json.class) : List.of(reply)) {
                String key = jobs.get(outcomes.size()).entry.args.key();
                if (head.operation.hasKeys() && !result.text("key").equals(key)) {
                    throw misfit(new Failure("unavailable", "the reply has a result for another key", 0, true));
                }
                outcomes.add(result.has("error") ? Failure.of(result.object("error")) : head.operation.decode(result));
            }
        } catch (RuntimeException _) {
            throw misfit(Failure.malformed());
        }
        if (outcomes.size() != jobs.size()) {
            throw misfit(Failure.malformed());
        }
        return outcomes;
    }

    /** Gives up the connection, because the right reply may still come, and would pass for that of the next request. */
    private Failure misfit(Failure failure) {
        connection.retired = true;
        return failure;
    }
}
