package io.github.seqsvr;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Feeds a watch from event streams. A stream's keys are fixed, so new keys get a stream of their own,
 * and only they wait if a node is at its limit.
 *
 * <p>Streams of similar size are merged later, which keeps their number logarithmic and resends each key
 * only a few times. A merge briefly gives up its room at the node, so it is put off while other keys
 * could take that room.
 */
final class StreamFeed implements Backend.Feed {
    private static final int CHANGE_DELAY_MILLIS = 20;
    /** Streams with fewer keys are merged whatever their sizes. */
    private static final int FEW_KEYS = 128;
    /** A merge of so many streams goes ahead of waiting keys. */
    private static final int MERGE_FIRST = 4;
    /** Above this, streams are merged even while some keys have no value. */
    private static final int MAX_SMALL_STREAMS = 32;
    private static final int WARN_PAUSE_MILLIS = 60_000;

    final Turns turns = new Turns();

    private final Cluster cluster;
    private final String space;
    private final Watch watch;
    private final List<EventStream> streams = new ArrayList<>();
    private final Map<String, EventStream> streamOf = new HashMap<>();
    /** The keys that have no stream yet. */
    private final Set<String> waiting = new LinkedHashSet<>();
    /** The stream of the watch's initial keys, which a few joins do not reopen. */
    private EventStream first;
    /** The streams of the last merge or small join. The next one waits until they have settled. */
    private List<EventStream> latest = List.of();
    private long nextWarningAt = Long.MIN_VALUE;
    private boolean scheduled;

    StreamFeed(Cluster cluster, String space, Watch watch) {
        this.cluster = cluster;
        this.space = space;
        this.watch = watch;
    }

    @Override
    public synchronized void keysChanged(Collection<String> keys) {
        for (String key : keys) {
            EventStream stream = streamOf.remove(key);
            if (stream != null) {
                stream.remove(key);
            }
            if (watch.has(key)) {
                waiting.add(key);
            } else {
                waiting.remove(key);
            }
        }
        schedule();
    }

    @Override
    public synchronized void close() {
        streams.forEach(EventStream::stop);
        streams.clear();
        streamOf.clear();
        waiting.clear();
    }

    /** Opens the successor of a stream whose node is about to stop. The stream goes on until that has taken over. */
    synchronized void handOver(EventStream stream) {
        if (!stream.keys.isEmpty() && streams.remove(stream)) {
            open(List.copyOf(stream.keys), stream);
        }
    }

    synchronized void warnOfLimit(String cause) {
        if (Threads.now() >= nextWarningAt) {
            nextWarningAt = Threads.now() + WARN_PAUSE_MILLIS;
            String message = "some keys of space " + space + " are not being watched, and wait for room: " + cause;
            SeqsvrClient.LOG.log(System.Logger.Level.WARNING, message);
        }
    }

    synchronized void schedule() {
        if (!scheduled) {
            scheduled = true;
            Threads.after(streams.isEmpty() ? 0 : CHANGE_DELAY_MILLIS, this::rearrange);
        }
    }

    private synchronized void rearrange() {
        scheduled = false;
        // A stream gets time to deliver its first values, or steady changes of the keys would starve it.
        for (EventStream stream : List.copyOf(streams)) {
            if (stream.isSparse() && stream.isSettled()) {
                replace(List.of(stream));
            }
        }
        if (latest.stream().filter(streams::contains).allMatch(EventStream::isSettled)) {
            List<EventStream> merged = toMerge();
            if (merged.size() >= (waiting.isEmpty() ? 2 : MERGE_FIRST)) {
                latest = replace(merged);
            } else if (!waiting.isEmpty()) {
                openWaiting();
            }
        }
        if (!waiting.isEmpty() || streams.stream().anyMatch(EventStream::isSparse)) {
            schedule();
        }
    }

    private void openWaiting() {
        boolean isFirst = streams.isEmpty();
        List<String> keys = List.copyOf(waiting);
        waiting.clear();
        List<EventStream> opened = openAll(keys);
        latest = keys.size() < FEW_KEYS && !isFirst ? opened : List.of();
        if (isFirst) {
            first = opened.getFirst();
        }
    }

    private List<EventStream> openAll(List<String> keys) {
        return partition(keys).stream().map(part -> open(part, null)).toList();
    }

    private EventStream open(List<String> keys, EventStream predecessor) {
        EventStream stream = new EventStream(cluster, space, watch, this, keys, predecessor);
        keys.forEach(key -> streamOf.put(key, stream));
        streams.add(stream);
        Threads.POOL.execute(stream);
        return stream;
    }

    private List<EventStream> replace(List<EventStream> replaced) {
        List<String> keys = new ArrayList<>();
        List<String> unserved = new ArrayList<>();
        for (EventStream stream : replaced) {
            stream.stop();
            streams.remove(stream);
            for (String key : List.copyOf(stream.keys)) {
                (stream.unserved.contains(key) ? unserved : keys).add(key);
            }
        }
        keys.addAll(unserved); // a node gives its room to the first keys
        return openAll(keys);
    }

    private List<EventStream> toMerge() {
        List<EventStream> small = streams.stream()
                .filter(stream -> stream.bytes < Cluster.MAX_KEY_LIST_BYTES / 2)
                .filter(stream -> stream.isSettled() && !stream.hasPredecessor())
                .toList();
        if (streams.stream().allMatch(stream -> stream.unserved.isEmpty())) {
            return similar(small);
        }
        if (small.size() <= MAX_SMALL_STREAMS) {
            return List.of();
        }
        List<EventStream> withoutValues = small.stream().filter(s -> s.unserved.size() == s.keys.size()).toList();
        return similar(2 * withoutValues.size() > small.size() ? withoutValues : small);
    }

    /** Returns the smallest streams that are of similar size. */
    private List<EventStream> similar(List<EventStream> candidates) {
        List<EventStream> run = new ArrayList<>();
        int size = 0;
        for (EventStream stream : candidates.stream().sorted(Comparator.comparingInt(this::weight)).toList()) {
            int weight = weight(stream);
            boolean similar = weight < FEW_KEYS || size >= FEW_KEYS && weight < 2 * size;
            if (!similar && run.size() > 1) {
                break;
            }
            if (!similar) {
                run.clear();
                size = 0;
            }
            run.add(stream);
            size += weight;
        }
        return run;
    }

    private int weight(EventStream stream) {
        return Math.max(stream.keys.size(), stream == first ? FEW_KEYS : 0);
    }

    /** Divides keys into lists that fit a request body. */
    private static List<List<String>> partition(List<String> keys) {
        List<List<String>> parts = new ArrayList<>();
        int bytes = Cluster.MAX_KEY_LIST_BYTES;
        for (String key : keys) {
            if (bytes >= Cluster.MAX_KEY_LIST_BYTES) {
                parts.add(new ArrayList<>());
                bytes = 0;
            }
            parts.getLast().add(key);
            bytes += Json.write(key).getBytes(StandardCharsets.UTF_8).length + 1;
        }
        return parts;
    }
}
