package io.github.seqsvr;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;

/**
 * Chooses the node for those keys of one Set that do not go to an owner. Each Set remembers its own
 * failures, so a node that forwards in vain to a lost Set still gets the keys of the others.
 */
final class Choice {
    /** How long only a Set's own nodes are tried, in milliseconds. It is longer than an election. */
    private static final int OWN_NODES_FOR = 3000;

    private final Cluster cluster;
    private final Map<Cluster.Node, Long> avoidUntil = new WeakHashMap<>();
    private List<Cluster.Node> own = List.of();
    private Cluster.Node current;
    /** Null if a key has been served since the last failure. */
    private Cluster.Node failedLast;
    private long failingSince;

    Choice(Cluster cluster) {
        this.cluster = cluster;
    }

    /** A random order spreads the clients. */
    synchronized void setNodes(List<Cluster.Node> nodes) {
        own = new ArrayList<>(nodes);
        Collections.shuffle(own);
    }

    synchronized boolean owns(Cluster.Node node) {
        return own.contains(node);
    }

    /** While the Set is {@code down}, the node that said so keeps its keys: it answers at once, and probes the Set. */
    synchronized Cluster.Node pick(long now, boolean down) {
        boolean usable = current != null && current.reachable;
        if (usable && (down || own.contains(current))) {
            return current;
        }
        List<Cluster.Node> candidates = new ArrayList<>(own);
        candidates.removeIf(node -> !node.reachable);
        if (candidates.isEmpty() || failedLast != null && now - failingSince >= OWN_NODES_FOR) {
            List<Cluster.Node> fallbacks = cluster.fallbacks();
            // All of the Set's addresses may be stale, and trying each would outlast the call.
            if (!candidates.isEmpty()) {
                candidates.addAll(0, fallbacks.stream().filter(node -> node.seed).toList());
            }
            if (usable) {
                candidates.add(current);
            }
            candidates.addAll(fallbacks);
        }
        Cluster.Node best = Collections.min(candidates, Comparator.comparingLong(node -> rank(now, node)));
        if (best != current && failedLast != null && best != failedLast) {
            best.proven = false;
        }
        current = best;
        return best;
    }

    /** Records a reply that has served a key, and the address that it recommends. */
    synchronized void served(long now, String preferred) {
        failedLast = null;
        for (Cluster.Node node : own) {
            if (node.url.getAuthority().equals(preferred) && rank(now, node) == now) {
                current = node;
            }
        }
    }

    synchronized void avoid(long now, Cluster.Node node, Failure failure) {
        avoidUntil.put(node, now + Cluster.avoidFor(failure));
        if (failedLast == null) {
            failingSince = now;
        }
        failedLast = node;
        if (node == current) {
            current = null;
        }
        if (own.contains(node)) {
            if (failure.silent()) {
                node.reachable = false;
            }
            cluster.moveFrom(node, failure); // Watches and ID calls need not find out for themselves.
        }
    }

    synchronized void returnTo(Cluster.Node node) {
        node.reachable = true;
        current = node;
    }

    /** Lower is better. The node that failed last comes late, or one that is cut off but answers could keep the Set. */
    private long rank(long now, Cluster.Node node) {
        long until = Math.max(avoidUntil.getOrDefault(node, now), now);
        return until + (node == failedLast ? 60_000 : 0) + (node.reachable ? 0 : 120_000);
    }
}
