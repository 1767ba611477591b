package io.github.seqsvr;

import java.io.IOException;
import java.net.InetAddress;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/** Holds a client's connections, and decides which of them may carry another request. */
final class Pool {
    /** A node has a limited number of connections for the whole fleet, so a client does not hold unused ones. */
    static final int MAX_IDLE_MILLIS = 60_000;

    private final Set<Connection> connections = ConcurrentHashMap.newKeySet();
    private final long maxIdleNanos;
    /** The timer that closes unused connections. It is null if no connection is idle. The monitor guards changes. */
    private volatile Future<?> sweep;
    private volatile boolean closed;

    Pool(int maxIdleMillis) {
        maxIdleNanos = TimeUnit.MILLISECONDS.toNanos(maxIdleMillis);
    }

    /** Returns a connection that has yet to connect. */
    Connection add(Cluster.Node node, InetAddress address) throws IOException {
        Connection connection = new Connection(node, address);
        connections.add(connection);
        if (closed) {
            discard(connection);
        }
        return connection;
    }

    /** Returns an idle connection to the node, or null. */
    Connection take(Cluster.Node node) {
        for (Connection idle = node.idle.poll(); idle != null; idle = node.idle.poll()) {
            // The timer may not have run yet, as in a process that has just been thawed.
            if (idle.isQuietSince(System.nanoTime() - maxIdleNanos) || !idle.isReusable() || !idle.isOpen()) {
                discard(idle);
            } else {
                return idle;
            }
        }
        return null;
    }

    /** Takes a connection back. A late one is used last, because the others may lead to a quicker node. */
    void keep(Connection connection) {
        if (connection.late) {
            connection.late = false;
            connection.node.idle.addLast(connection);
        } else {
            connection.node.idle.addFirst(connection);
        }
        // This comes last, so that it notices a concurrent retirement which has not found the connection idle.
        if (!connection.isReusable() && connection.node.idle.remove(connection)) {
            discard(connection);
        }
        if (sweep == null) {
            scheduleSweep();
        }
    }

    void discard(Connection connection) {
        connections.remove(connection);
        connection.close();
    }

    void closeIdle(Predicate<Connection> unwanted) {
        for (Connection connection : connections) {
            if (unwanted.test(connection) && connection.node.idle.remove(connection)) {
                discard(connection);
            }
        }
    }

    /** Closes the matching connections as soon as they are idle. */
    void retire(Predicate<Connection> unwanted) {
        connections.stream().filter(unwanted).forEach(connection -> connection.retired = true);
        closeIdle(connection -> connection.retired);
    }

    synchronized void close() {
        closed = true;
        connections.forEach(this::discard);
        if (sweep != null) {
            sweep.cancel(false);
        }
    }

    private synchronized void scheduleSweep() {
        if (sweep != null || closed) {
            return;
        }
        long now = System.nanoTime();
        connections.stream().filter(connection -> connection.node.idle.contains(connection))
                .mapToLong(connection -> connection.quietSince + maxIdleNanos - now).min()
                .ifPresent(nanos -> sweep = Threads.after(TimeUnit.NANOSECONDS.toMillis(nanos) + 1, this::closeUnused));
    }

    private synchronized void closeUnused() {
        sweep = null;
        long cutoff = System.nanoTime() - maxIdleNanos;
        closeIdle(connection -> connection.isQuietSince(cutoff));
        scheduleSweep();
    }
}
