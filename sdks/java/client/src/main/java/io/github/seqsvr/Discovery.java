package io.github.seqsvr;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Fetches routes and checks their addresses in the background. Only the reply or failure of a call's
 * or a watch's request sets it going. So an idle client sends nothing.
 */
final class Discovery {
    /** A program that ends after one call need not pay for discovery. Times are in milliseconds. */
    private static final int START_DELAY = 20;
    /** The least time between two fetches, or two checks of a node. The retry budget refills at this rate. */
    private static final long PAUSE_MIN = 500;
    private static final long POLL_PAUSE_MAX = 30_000;
    private static final long CHECK_PAUSE_MAX = 2000;
    /** Every user may parse an ID, so this shows that the node accepts the client's credentials. */
    private static final String CHECK_PATH = "/v1/ids/segment/1";

    private final Cluster cluster;
    private final Router router;
    // The monitor guards these fields, and those of each node's checks.
    private long mapVersion;
    private List<Json> spaces = List.of();
    private Map<String, Json> sets = Map.of();
    private Map<String, Cluster.Node> nodes = Map.of();
    /** The first address of the table if the seeds may be tunnels, and the client ignores all addresses. Else null. */
    private String beyondTunnel;
    private boolean installed;
    /** Whether the client has logged why it stays with its seeds. */
    private boolean explained;
    private long fetchAt = Threads.NEVER;
    private long pollAt = Threads.NEVER;
    /** The fetches since a table last brought what a reply had announced. */
    private int polls;

    Discovery(Cluster cluster) {
        this.cluster = cluster;
        router = cluster.router;
    }

    /** Learns from a request. If it was {@code silent}, the client may soon need every address. */
    synchronized void heard(Cluster.Node node, Hints hints, boolean silent) {
        if (cluster.isClosed()) {
            return;
        }
        long now = Threads.now();
        checkNodes(now, silent);
        if (hints.set().isEmpty() || now < fetchAt) {
            return;
        }
        long lag = lag(hints);
        boolean wantsPoll = now >= pollAt && !hints.congested() && (lag < 0 || lacksSet());
        if (lag > 0 || wantsPoll && router.stateOf(hints.set()).budget.spendSpare(now)) {
            fetchAt = now + POLL_PAUSE_MAX; // in case no thread starts
            Threads.after(START_DELAY, () -> Threads.tryStart(() -> fetch(node, hints, lag > 0)));
        }
    }

    /** Positive if a node has newer routes. Negative if it has older ones, as after a restore. */
    private long lag(Hints hints) {
        long ofMap = hints.mapVersion() - mapVersion;
        long ofSet = hints.setVersion() - (sets.containsKey(hints.set()) ? sets.get(hints.set()).number("version") : 0);
        return ofMap > 0 || ofSet > 0 ? 1 : Math.min(ofMap, ofSet);
    }

    /** A Set without a reachable node may have new addresses, which no reply would announce. */
    private boolean lacksSet() {
        return installed && sets.values().stream().anyMatch(set -> !reaches(set));
    }

    private boolean reaches(Json set) {
        return set.list("nodes", String.class).stream()
                .anyMatch(address -> nodes.containsKey(address) && nodes.get(address).reachable);
    }

    /**
     * A node that is cut off from another Set has old routes for it, or none. They replace newer ones only
     * if those lead nowhere, as after a restore at new addresses.
     */
    private Json choose(Json fetched, String sendersSet) {
        Json known = sets.getOrDefault(fetched.text("name"), fetched);
        long version = fetched.number("version");
        if (version >= known.number("version")) {
            return fetched;
        }
        return version == 0 || !fetched.text("name").equals(sendersSet) && reaches(known) ? known : fetched;
    }

    private void fetch(Cluster.Node node, Hints announced, boolean newer) {
        try {
            Json table = Json.parse(cluster.send(node, Cluster.Request.background(Cluster.Purpose.FETCH, "/v1/routes")));
            adopt(table, announced.set(), cluster.mayBeTunnelled());
        } catch (Failure | RuntimeException _) {
            // Nodes forward the calls meanwhile.
        }
        synchronized (this) {
            long now = Threads.now();
            // A table that is not in use, as behind a load balancer, need not be fresh.
            boolean useful = installed && lag(announced) <= 0;
            polls = newer && useful ? 0 : polls + 1;
            pollAt = now + pause(polls, POLL_PAUSE_MAX);
            fetchAt = useful ? now + PAUSE_MIN : pollAt;
            checkNodes(now, false);
        }
        explain();
    }

    private synchronized void adopt(Json table, String sendersSet, boolean tunnelled) {
        Map<String, Json> next = new HashMap<>();
        List<String> addresses = new ArrayList<>();
        for (Json fetched : table.list("sets", Json.class)) {
            Json set = choose(fetched, sendersSet);
            next.put(set.text("name"), set);
            addresses.addAll(set.list("nodes", String.class));
        }
        spaces = table.list("spaces", Json.class);
        mapVersion = table.number("map_version");
        sets = next;
        nodes = cluster.discover(addresses, tunnelled);
        beyondTunnel = tunnelled && nodes.isEmpty() && !addresses.isEmpty() ? addresses.getFirst() : null;
        install();
    }

    /** Until some node is reachable, routes would only split the batches that go to a proxy. */
    private void install() {
        if (installed || nodes.values().stream().anyMatch(node -> node.reachable)) {
            router.install(spaces, List.copyOf(sets.values()), cluster, nodes);
            cluster.leaveSeedsExcept(nodes.values());
            installed = true;
        }
    }

    /** For an address that has never answered, the pause doubles without limit. */
    private void checkNodes(long now, boolean urgent) {
        for (Cluster.Node node : nodes.values()) {
            long longest = urgent || node.everReached ? CHECK_PAUSE_MAX : Long.MAX_VALUE;
            if (!node.reachable && !node.checking && now - node.checkedAt >= pause(node.failedChecks, longest)) {
                node.checking = Threads.tryStart(() -> check(node));
            }
        }
    }

    private void check(Cluster.Node node) {
        try {
            cluster.send(node, Cluster.Request.background(Cluster.Purpose.CHECK, CHECK_PATH));
            checked(node, null);
        } catch (Failure e) {
            checked(node, e.getMessage());
            explain();
        }
    }

    /** {@code error} is null if the check has succeeded. */
    private synchronized void checked(Cluster.Node node, String error) {
        boolean succeeded = error == null;
        node.checkError = error;
        node.checking = false;
        node.checkedAt = Threads.now();
        node.failedChecks = succeeded ? 0 : node.failedChecks + 1;
        if (succeeded) {
            node.reachable = true;
            node.everReached = true;
        }
        if (!installed) {
            install();
        }
    }

    /** Logs outside the monitor, because every reply takes the monitor, and a logger may be slow. */
    private void explain() {
        String reason = takeReason();
        if (reason != null) {
            SeqsvrClient.LOG.log(System.Logger.Level.INFO, "the client keeps calling its seeds, because " + reason);
        }
    }

    /** Returns why the client stays with its seeds, at most once, and otherwise null. */
    private synchronized String takeReason() {
        boolean allFailed = !nodes.isEmpty() && nodes.values().stream().allMatch(node -> node.checkError != null);
        if (explained || installed || cluster.isClosed() || beyondTunnel == null && !allFailed) {
            return null;
        }
        explained = true;
        if (beyondTunnel != null) {
            return "they are on loopback without TLS, and may be tunnels: set SEQ_DISCOVERY=on to call nodes such as "
                    + beyondTunnel + " directly and in clear text, or SEQ_DISCOVERY=off to silence this message";
        }
        Cluster.Node first = nodes.values().iterator().next();
        return "no discovered address has passed its check (" + first.name + ": " + first.checkError
                + "): make the nodes' advertised addresses reachable, or set SEQ_DISCOVERY=off";
    }

    private static long pause(int failures, long longest) {
        return Math.min(PAUSE_MIN << Math.min(failures, 32), longest);
    }
}
