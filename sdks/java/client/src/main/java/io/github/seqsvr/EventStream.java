package io.github.seqsvr;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.ProtocolException;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;

/** Keeps one stream open, on one node after another, and reads the bytes that are written to it as events. */
final class EventStream extends OutputStream implements Runnable {
    /** No event of a node comes near this size. */
    private static final int MAX_LINE_BYTES = 1024 * 1024;
    /** A watch retries forever, so a wrong address or CA would otherwise go unnoticed. */
    private static final int FAILURES_BEFORE_WARNING = 12;
    /** How long the first values may take after the stream's first line. */
    private static final int SETTLING_MILLIS = 1000;
    /** A stream with more keys waits for its turn to start. A smaller one, such as that of a join, does not. */
    private static final int LARGE_STREAM_KEYS = 512;
    private static final String NO_POSITION = "new";

    /** The keys that are still wanted. The node reports the removed ones too, until the next connection. */
    final Set<String> keys;
    /** The wanted keys that have had no value on the present connection. */
    final Set<String> unserved = ConcurrentHashMap.newKeySet();
    /** The size of the first request's key list. */
    final int bytes;

    private final Cluster cluster;
    private final String space;
    private final Watch watch;
    private final StreamFeed feed;
    /** Reports the same keys from a stopping node, until all of them have a value here. */
    private final AtomicReference<EventStream> predecessor;
    private final int initialKeys;
    private final ByteArrayOutputStream line = new ByteArrayOutputStream();
    private final AtomicLong events = new AtomicLong();
    private volatile long firstHeardAt = Long.MAX_VALUE;
    private volatile boolean stopped;
    private volatile Connection connection;
    private volatile boolean awaitingTurn;
    private Runnable endTurn = () -> { };
    /** The count of events at which the connection's keys have all been reported. */
    private long turnEndsAt;
    private Cluster.Node connectedTo;
    /** Set once the node has said that it is about to stop. The stream does not reconnect then. */
    private boolean leaving;
    /** Every key's changes up to here have arrived, so the next connection needs only the later ones. */
    private String position;
    private int failures;
    /** The time of the cluster's latest restore, as the present connection gives it. */
    private long restored;

    EventStream(Cluster cluster, String space, Watch watch, StreamFeed feed, List<String> keys, EventStream before) {
        this.cluster = cluster;
        this.space = space;
        this.watch = watch;
        this.feed = feed;
        predecessor = new AtomicReference<>(before);
        position = before == null ? NO_POSITION : before.position;
        unserved.addAll(keys);
        this.keys = Collections.synchronizedSet(new LinkedHashSet<>(keys));
        bytes = Json.write(keys).getBytes(StandardCharsets.UTF_8).length;
        initialKeys = keys.size();
    }

    /** Tells whether most of the keys have been removed. */
    boolean isSparse() {
        return 2 * keys.size() < initialKeys;
    }

    /** Tells whether the stream has had its chance to report each key, or would lose nothing if it were replaced. */
    boolean isSettled() {
        return awaitingTurn || keys.isEmpty() || events.get() >= initialKeys || firstHeardAt <= Threads.now() - SETTLING_MILLIS;
    }

    boolean hasPredecessor() {
        return predecessor.get() != null;
    }

    void remove(String key) {
        keys.remove(key);
        stopAwaiting(key);
    }

    void stop() {
        stopped = true;
        stopPredecessor();
        Connection open = connection;
        if (open != null) {
            open.close();
        }
    }

    @Override
    public void run() {
        try {
            for (List<String> wanted = takeTurn(); !wanted.isEmpty(); wanted = takeTurn()) {
                Cluster.Node node = cluster.current();
                Failure failure = read(node, wanted);
                endTurn.run();
                if (leaving) {
                    return;
                }
                if (stopped || keys.isEmpty()) {
                    continue;
                }
                if (!failure.retryable()) {
                    watch.fail(failure.refusal());
                    return;
                }
                cluster.avoid(node, failure, connection);
                keys.forEach(unserved::add); // under the lock of keys, so that no removed key returns
                failures++;
                if (failures == FAILURES_BEFORE_WARNING) {
                    String cause = node.url.getAuthority() + ": " + failure.getMessage();
                    SeqsvrClient.LOG.log(System.Logger.Level.WARNING, "a watch is still retrying: " + cause);
                }
                Thread.sleep(Cluster.backoff(failures));
            }
        } catch (InterruptedException _) {
            watch.fail(new UnavailableException("cancelled", "the watch's thread was interrupted"));
        }
    }

    @Override
    public void write(int b) throws IOException {
        if (line.size() > MAX_LINE_BYTES) {
            throw new ProtocolException("a line of the stream is too long");
        }
        if (b != '\n') {
            line.write(b);
            return;
        }
        if (line.size() == 0) { // An empty line ends each event and heartbeat.
            cluster.checkStream();
        }
        firstHeardAt = Math.min(firstHeardAt, Threads.now());
        String text = line.toString(StandardCharsets.UTF_8);
        line.reset();
        if (text.startsWith("data:")) {
            handle(Json.parse(text.substring("data:".length())));
        }
    }

    /** Returns the keys that are wanted once the stream may start. */
    private List<String> takeTurn() throws InterruptedException {
        if (!stopped && keys.size() > LARGE_STREAM_KEYS) {
            awaitingTurn = true;
            endTurn = feed.turns.take();
            awaitingTurn = false;
        }
        List<String> wanted = stopped ? List.of() : List.copyOf(keys);
        turnEndsAt = events.get() + wanted.size();
        if (wanted.isEmpty()) {
            endTurn.run();
        }
        return wanted;
    }

    private void stopPredecessor() {
        EventStream before = predecessor.getAndSet(null);
        if (before != null) {
            before.stop();
        }
    }

    private void stopAwaiting(String key) {
        if (unserved.remove(key) && unserved.isEmpty()) {
            stopPredecessor();
            feed.schedule();
        }
    }

    /** A position stands for a value of each key, because a resumed connection leaves out the unchanged ones. */
    private void reach(String reached) {
        position = reached;
        failures = 0;
        endTurn.run();
        if (!unserved.isEmpty()) {
            unserved.clear();
            stopPredecessor();
            feed.schedule();
        }
    }

    private void use(Connection next) {
        connection = next;
        if (stopped) {
            next.close();
        }
    }

    /** Reads a stream until it ends, and returns the reason. */
    private Failure read(Cluster.Node node, List<String> wanted) {
        connectedTo = node;
        connection = null;
        line.reset();
        try {
            cluster.send(node, request(wanted),
                    _ -> restored = Long.parseLong("0" + connection.header("seqsvr-restored")));
            return new Failure("unavailable", "the node ended the stream", 503, false);
        } catch (Failure failure) {
            return failure;
        }
    }

    private Cluster.Request request(List<String> wanted) {
        int timeout = cluster.attemptTimeout(failures, "watch");
        long heartbeat = Math.clamp(timeout * 5L / 14, 100, 1000);
        Map<String, Object> body = Map.of("space", space, "keys", wanted, "partial", true, "heartbeat_ms", heartbeat);
        String path = "/v1/watch?numbers=number&handover=true&resume=" + position;
        return new Cluster.Request("POST", path, () -> Json.write(body), timeout, () -> false, this, this::use);
    }

    private void handle(Json event) throws IOException {
        if (event.has("leaving")) {
            leaving = true;
            cluster.avoid(connectedTo, new Failure("unavailable", "the node is stopping", 503, false), connection);
            feed.handOver(this);
            return;
        }
        if (event.has("position")) {
            reach(event.text("position"));
            return;
        }
        if (events.incrementAndGet() == turnEndsAt) {
            endTurn.run();
        }
        if (!event.has("error")) {
            failures = 0;
            watch.value(event.text("key"), event.number("current"), restored);
            stopAwaiting(event.text("key"));
            return;
        }
        Failure failure = Failure.of(event.object("error"));
        if (!failure.retryable()) {
            watch.drop(event.text("key"), failure.refusal());
        } else if ("busy".equals(failure.kind)) {
            feed.warnOfLimit(failure.getMessage());
        }
    }
}
