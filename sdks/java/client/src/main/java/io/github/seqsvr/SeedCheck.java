package io.github.seqsvr;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Asks the seeds which cluster they belong to. Calls do not show that an operator has pointed the seeds at another
 * cluster, because calls go to discovered nodes, or use connections from before the change. Each check counts only
 * its own votes, so that replies on older connections cannot change its result.
 */
final class SeedCheck {
    static final int EVERY_MILLIS = 5000;
    /** One address may lead to two clusters, so a seed's vote needs this many equal answers in a row. */
    private static final int ANSWERS_PER_VOTE = 10;

    private final Cluster cluster;
    private final int everyMillis;
    private final Runnable onSwitch;
    /** How many threads of the current check are still asking. */
    private final AtomicInteger asking = new AtomicInteger();
    // The monitor of Discovery guards these two fields.
    private long dueAt = Threads.NEVER;
    private int turn;

    SeedCheck(Cluster cluster, int everyMillis, Runnable onSwitch) {
        this.cluster = cluster;
        this.everyMillis = everyMillis;
        this.onSwitch = onSwitch;
    }

    /** The first check follows one interval after the client's first request. */
    void startIfDue(long now) {
        if (dueAt == Threads.NEVER) {
            dueAt = now + everyMillis;
        }
        if (now < dueAt || asking.get() > 0 || !cluster.hasLearnedId()) {
            return;
        }
        dueAt = now + everyMillis;
        Cluster.Node seed = cluster.seeds.get(turn);
        turn = (turn + 1) % cluster.seeds.size();
        int switches = cluster.switches();
        List<String> votes = new CopyOnWriteArrayList<>();
        start(() -> {
            if (vote(seed, votes, switches)) {
                cluster.seeds.stream().filter(other -> other != seed).forEach(other -> start(() -> vote(other, votes, switches)));
            }
        });
    }

    /** Returns true if the seed names another cluster, which lacks a majority so far. */
    private boolean vote(Cluster.Node seed, List<String> votes, int switches) {
        String id = cluster.askId(seed);
        if (!cluster.isForeign(id)) {
            return false;
        }
        for (int answers = 1; answers < ANSWERS_PER_VOTE; answers++) {
            if (!id.equals(cluster.askId(seed))) {
                return false;
            }
        }
        votes.add(id);
        if (cluster.follow(seed, id, votes.stream().filter(id::equals).count(), switches)) {
            onSwitch.run();
            return false;
        }
        return true;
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
