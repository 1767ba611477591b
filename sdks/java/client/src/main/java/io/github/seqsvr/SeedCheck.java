package io.github.seqsvr;

import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Asks the seeds which cluster they belong to. Calls do not show that an operator has pointed the seeds at another
 * cluster, because calls go to discovered nodes, or use connections from before the change. Each check counts only
 * its own votes, so that replies on older connections cannot change its result.
 */
final class SeedCheck {
    static final int EVERY_MILLIS = 5000;
    /** The interval once the client has a sign of another cluster. */
    private static final int SUSPECT_EVERY_MILLIS = 1000;
    /** One address may lead to two clusters, so a seed's vote for another needs this many equal answers in a row. */
    private static final int ANSWERS_PER_VOTE = 10;
    /** Fewer failed checks of a seed in a row may be due to a restart. */
    private static final int FAILURES_BEFORE_WARNING = 3;

    private final Cluster cluster;
    private final int everyMillis;
    /** How many threads of the current check are still asking. */
    private final AtomicInteger asking = new AtomicInteger();
    /** How many checks of each seed have failed in a row. */
    private final Map<Cluster.Node, Integer> failures = new ConcurrentHashMap<>();
    // The monitor guards these three fields.
    private long dueAt = Threads.NEVER;
    private long suspectAt = Threads.NEVER;
    private int turn;

    SeedCheck(Cluster cluster, int everyMillis) {
        this.cluster = cluster;
        this.everyMillis = everyMillis;
    }

    /**
     * Asks the next seed, and the others only if that one names another cluster. The first check follows one interval
     * after the client's first request.
     */
    synchronized void startIfDue(long now) {
        if (dueAt == Threads.NEVER) {
            dueAt = now + everyMillis;
        }
        if (now < dueAt || asking.get() > 0 || !cluster.hasId()) {
            return;
        }
        dueAt = now + everyMillis;
        Cluster.Node seed = cluster.seeds.get(turn);
        turn = (turn + 1) % cluster.seeds.size();
        List<String> votes = new CopyOnWriteArrayList<>();
        start(() -> {
            if (vote(seed, votes)) {
                cluster.seeds.stream().filter(other -> other != seed).forEach(other -> start(() -> vote(other, votes)));
            }
        });
    }

    /** Asks all seeds. */
    synchronized void suspect(long now) {
        if (now < suspectAt || asking.get() > 0) {
            return;
        }
        suspectAt = now + Math.min(SUSPECT_EVERY_MILLIS, everyMillis);
        List<String> votes = new CopyOnWriteArrayList<>();
        cluster.seeds.forEach(seed -> start(() -> vote(seed, votes)));
    }

    /** Returns true if the seed names another cluster. A minority for that has more likely reused the seeds' addresses. */
    private boolean vote(Cluster.Node seed, List<String> votes) {
        String id = voteOf(seed);
        if (id == null) {
            return false;
        }
        votes.add(id);
        if (2 * votes.stream().filter(id::equals).count() > cluster.seeds.size()) {
            cluster.elect(id);
        }
        return cluster.isForeign(id);
    }

    /** Returns the ID of the cluster that a seed steadily names, or null. For the own one, one answer is enough. */
    private String voteOf(Cluster.Node seed) {
        try {
            String id = cluster.askId(seed);
            boolean steady = true;
            for (int answers = 1; cluster.isForeign(id) && answers < ANSWERS_PER_VOTE; answers++) {
                String next = cluster.askId(seed);
                steady &= next.equals(id);
                id = next;
            }
            failures.remove(seed);
            return steady || !cluster.isForeign(id) ? id : null;
        } catch (IOException | RuntimeException e) { // Calls may bypass the seed, so only a warning shows this.
            if (failures.merge(seed, 1, Integer::sum) == FAILURES_BEFORE_WARNING && !cluster.isClosed()) {
                String problem = FAILURES_BEFORE_WARNING + " checks of the seed " + seed.name + " have failed in a row";
                String risk = ", so the client may not notice a move to another cluster: ";
                SeqsvrClient.LOG.log(System.Logger.Level.WARNING, problem + risk + e);
            }
            return null;
        }
    }

    private void start(Runnable question) {
        asking.incrementAndGet();
        boolean started = Threads.tryStart(() -> {
            try {
                question.run();
            } finally {
                asking.decrementAndGet();
            }
        });
        if (!started) {
            asking.decrementAndGet();
        }
    }
}
