package io.github.seqsvr;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;

/** One request for jobs of the same group, and what its reply means for each of them. */
final class Attempt {
    private final Cluster cluster;
    private final Cluster.Node node;
    private final boolean old;
    private final List<Job> jobs;
    private Entry head;
    private int timeoutMillis;

    Attempt(Cluster cluster, List<Job> jobs) {
        this.cluster = cluster;
        this.jobs = jobs;
        node = cluster.current();
        old = node.isOld();
    }

    /** Returns a value or a Failure for each job, or nothing if the jobs must be sent again in another form. */
    List<Object> send() {
        if (jobs.isEmpty()) {
            return List.of();
        }
        head = jobs.get(0).entry;
        if (old && !countsAreEqual()) {
            jobs.forEach(Job::groupByCount);
            return List.of();
        }
        int failures = 0;
        for (Job job : jobs) {
            job.entry.beginAttempt();
            failures = Math.max(failures, job.failures);
        }
        timeoutMillis = cluster.attemptTimeout(failures);
        String path = head.operation.hasKeys() ? "/v1/" + head.operation.text : "/v1/ids/" + head.args.key();
        Cluster.Request request = new Cluster.Request(
                path, head.operation == Operation.PARSE_ID ? null : this::encode, timeoutMillis, null, connection -> {});
        try {
            return decode(cluster.send(node, request));
        } catch (Failure failure) {
            // One key can make a node of 0.4.0 refuse the whole request. Halving finds that key.
            boolean split = jobs.size() > 1 && (failure.status == 400 || failure.status == 403);
            if (!split && failure != Failure.OLD_NODE) {
                return Collections.nCopies(jobs.size(), failure);
            }
            for (Job job : jobs) {
                job.entry.attemptFailed(failure, node.url.getAuthority());
                job.limit = split ? (jobs.size() + 1) / 2 : job.limit;
            }
            return List.of();
        }
    }

    private boolean countsAreEqual() {
        return jobs.stream().allMatch(job -> job.entry.args.count() == head.args.count());
    }

    private String encode() {
        Map<String, Object> body = new HashMap<>(head.args.shared());
        if (!head.operation.hasKeys()) {
            return Json.write(body);
        }
        jobs.removeIf(job -> !job.entry.markSent());
        body.put("space", head.space);
        body.put("keys", column(Entry.Arguments::key));
        if (!old) {
            body.put("partial", true);
            body.put("timeout_ms", Math.min(5000, timeoutMillis / 7 * 4 + 1)); // so that a waiting node answers in time
        }
        if (head.operation == Operation.ALLOC) {
            body.put("request_ids", column(Entry.Arguments::requestId));
            if (countsAreEqual()) {
                body.put("n", head.args.count());
            } else {
                body.put("counts", column(Entry.Arguments::count));
            }
        } else if (head.operation == Operation.DIFF) {
            body.put("last", column(Entry.Arguments::last));
        }
        return Json.write(body);
    }

    private List<Object> column(Function<Entry.Arguments, Object> field) {
        List<Object> values = new ArrayList<>(jobs.size());
        for (Job job : jobs) {
            values.add(field.apply(job.entry.args));
        }
        return values;
    }

    /** Returns a value or a Failure for each job. */
    private List<Object> decode(String text) throws Failure {
        List<Object> outcomes = new ArrayList<>(jobs.size());
        try {
            Json reply = Json.parse(text);
            for (Json result : head.operation.hasKeys() ? reply.list("results", Json.class) : List.of(reply)) {
                outcomes.add(result.has("error") ? Failure.of(result.object("error")) : head.operation.decode(result));
            }
        } catch (RuntimeException e) {
            throw Failure.malformed();
        }
        if (outcomes.size() != jobs.size()) {
            throw Failure.malformed();
        }
        return outcomes;
    }

    /** Returns the highest failure count among the jobs that must pause before a retry, or 0. */
    int settle(List<Object> outcomes) {
        int failures = 0;
        for (int i = 0; i < outcomes.size(); i++) {
            Job job = jobs.get(i);
            if (!(outcomes.get(i) instanceof Failure failure)) {
                job.entry.finish(outcomes.get(i));
                continue;
            }
            job.entry.attemptFailed(failure, node.url.getAuthority());
            if (!failure.retryable()) {
                job.entry.refuse(failure.kind, failure.getMessage());
                continue;
            }
            if (failures == 0) {
                cluster.avoid(node, failure);
            }
            job.failures++;
            failures = Math.max(failures, job.failures);
        }
        return failures;
    }
}
