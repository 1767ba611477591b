package io.github.seqsvr;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** Feeds a watch from event streams: one, unless the keys exceed a request body. */
final class StreamFeed implements Backend.Feed {
    private static final int CHANGE_DELAY_MILLIS = 20;
    private static final int MIN_STREAM_AGE_MILLIS = 100;
    private static final int MAX_OLD_PATH_BYTES = 12_000;
    /** A watch retries forever, so a wrong address or CA would otherwise go unnoticed. */
    private static final int FAILURES_BEFORE_WARNING = 12;

    private final Cluster cluster;
    private final String space;
    private final Watch watch;
    private final List<EventStream> streams = new ArrayList<>();
    private boolean reopenScheduled;

    StreamFeed(Cluster cluster, String space, Watch watch) {
        this.cluster = cluster;
        this.space = space;
        this.watch = watch;
    }

    @Override
    public synchronized void keysChanged() {
        if (watch.isEmpty()) {
            reopen();
        } else if (!reopenScheduled) {
            reopenScheduled = true;
            Threads.after(streams.isEmpty() ? 0 : CHANGE_DELAY_MILLIS, this::reopenIfSettled);
        }
    }

    /** A stream gets time to deliver its first values, or steady changes of the keys would starve it. */
    private synchronized void reopenIfSettled() {
        reopenScheduled = false;
        if (streams.stream().allMatch(stream -> stream.openedAt <= Threads.now() - MIN_STREAM_AGE_MILLIS)) {
            reopen();
        } else {
            keysChanged();
        }
    }

    private void reopen() {
        streams.forEach(EventStream::stop);
        streams.clear();
        int bytes = Cluster.MAX_KEY_LIST_BYTES;
        for (String key : watch.keys()) {
            if (bytes >= Cluster.MAX_KEY_LIST_BYTES) {
                streams.add(new EventStream());
                bytes = 0;
            }
            streams.get(streams.size() - 1).keys.add(key);
            bytes += Json.write(key).getBytes(StandardCharsets.UTF_8).length + 1;
        }
        streams.forEach(Threads.POOL::execute);
    }

    /** Keeps one stream open, on one node after another, and reads the bytes that are written to it as events. */
    private final class EventStream extends OutputStream implements Runnable {
        private final List<String> keys = new ArrayList<>();
        private final ByteArrayOutputStream line = new ByteArrayOutputStream();
        /** When the stream first delivered something. */
        private volatile long openedAt = Long.MAX_VALUE;
        private volatile boolean stopped;
        private volatile Connection connection;
        private boolean old;
        private int failures;

        @Override
        public void run() {
            try {
                while (isWanted()) {
                    Cluster.Node node = cluster.current();
                    Failure failure = read(node);
                    if (failure == Failure.OLD_NODE || !isWanted()) {
                        continue;
                    }
                    if (!failure.retryable()) {
                        watch.fail(failure.refusal());
                        return;
                    }
                    cluster.avoid(node, failure);
                    failures++;
                    if (failures == FAILURES_BEFORE_WARNING) {
                        String cause = node.url.getAuthority() + ": " + failure.getMessage();
                        SeqsvrClient.LOG.log(System.Logger.Level.WARNING, "a watch is still retrying: " + cause);
                    }
                    Thread.sleep(Cluster.backoff(failures));
                }
            } catch (InterruptedException e) {
                watch.fail(new UnavailableException("cancelled", "the watch's thread was interrupted"));
            } finally {
                openedAt = Long.MIN_VALUE;
            }
        }

        void stop() {
            stopped = true;
            if (connection != null) {
                connection.close();
            }
        }

        private boolean isWanted() {
            keys.removeIf(key -> !watch.has(key));
            return !stopped && !keys.isEmpty();
        }

        private void use(Connection next) {
            connection = next;
            if (stopped) {
                next.close();
            }
        }

        /** Reads a stream until it ends, and returns the reason. */
        private Failure read(Cluster.Node node) {
            old = node.isOld();
            line.reset();
            try {
                cluster.send(node, request(node));
                return new Failure("unavailable", "the node ended the stream", 503, false);
            } catch (Failure failure) {
                return failure;
            }
        }

        private Cluster.Request request(Cluster.Node node) throws Failure {
            int timeout = cluster.attemptTimeout(failures);
            if (!old) {
                long heartbeat = Math.min(1000, Math.max(100, timeout * 5L / 14));
                Map<String, Object> body = Map.of("space", space, "keys", keys, "partial", true, "heartbeat_ms", heartbeat);
                return new Cluster.Request("/v1/watch", () -> Json.write(body), timeout, this, this::use);
            }
            StringBuilder path = new StringBuilder("/v1/watch?space=").append(URLEncoder.encode(space, StandardCharsets.UTF_8));
            keys.forEach(key -> path.append("&key=").append(URLEncoder.encode(key, StandardCharsets.UTF_8)));
            if (path.length() > MAX_OLD_PATH_BYTES) {
                String message = node.url.getAuthority() + " cannot watch this many keys: upgrade it to a release after 0.4.0";
                throw new Failure("unsupported", message, 400, false);
            }
            // Its heartbeat comes only once a second.
            return new Cluster.Request(path.toString(), null, timeout + 1000, this, this::use);
        }

        @Override
        public void write(int b) throws IOException {
            if (b != '\n') {
                line.write(b);
                return;
            }
            openedAt = Math.min(openedAt, Threads.now());
            String text = line.toString(StandardCharsets.UTF_8);
            line.reset();
            if (text.startsWith("data:")) {
                handle(Json.parse(text.substring("data:".length())));
            }
        }

        private void handle(Json event) throws IOException {
            if (!event.has("error")) {
                failures = 0;
                watch.value(event.text("key"), event.number("current"));
                return;
            }
            Failure failure = Failure.of(event.object("error"));
            if (!failure.retryable()) {
                watch.drop(event.text("key"), failure.refusal());
            } else if (old) {
                throw new IOException(failure); // a node of 0.4.0 keeps the stream open when it is cut off from the cluster
            }
        }
    }
}
