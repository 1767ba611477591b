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
 * Feeds a watch from event streams. A stream's keys are fixed, so new keys get a small stream, and
 * the established ones stay open. Streams of similar size are merged, which keeps their number
 * logarithmic and resends each key only a few times.
 */
final class StreamFeed implements Backend.Feed {
    private static final int CHANGE_DELAY_MILLIS = 20;
    /** The stream that takes the joins is established once it has this many keys. */
    private static final int FEW_KEYS = 128;

    private final Cluster cluster;
    private final String space;
    private final Watch watch;
    private final List<EventStream> streams = new ArrayList<>();
    private final Map<String, EventStream> streamOf = new HashMap<>();
    private final Turns turns = new Turns();
    /** The keys that have no stream yet. */
    private final Set<String> waiting = new LinkedHashSet<>();
    /** The small stream that is reopened with each join, or null. */
    private EventStream joins;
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
                stream.keys.remove(key);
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

    private void schedule() {
        if (!scheduled) {
            scheduled = true;
            Threads.after(streams.isEmpty() ? 0 : CHANGE_DELAY_MILLIS, this::rearrange);
        }
    }

    private synchronized void rearrange() {
        scheduled = false;
        List<EventStream> replaced = toReplace();
        // A stream gets time to deliver its first values, or steady changes of the keys would starve it.
        if (!replaced.stream().allMatch(EventStream::isSettled)) {
            schedule();
            return;
        }
        boolean isFirst = streams.isEmpty();
        List<String> keys = new ArrayList<>(waiting);
        waiting.clear();
        for (EventStream stream : replaced) {
            stream.stop();
            streams.remove(stream);
            keys.addAll(stream.keys);
        }
        for (List<String> part : partition(keys)) {
            EventStream stream = new EventStream(cluster, space, watch, turns, part);
            part.forEach(key -> streamOf.put(key, stream));
            streams.add(stream);
            joins = !isFirst && keys.size() < FEW_KEYS ? stream : null;
            Threads.POOL.execute(stream);
        }
    }

    /** Returns the streams whose keys move to a new stream, together with the waiting ones. */
    private List<EventStream> toReplace() {
        List<EventStream> replaced = new ArrayList<>(streams.stream().filter(EventStream::isSparse).toList());
        int size = waiting.size() + replaced.stream().mapToInt(stream -> stream.keys.size()).sum();
        if (size == 0) {
            return replaced;
        }
        List<EventStream> others = new ArrayList<>(streams);
        others.removeAll(replaced);
        others.sort(Comparator.comparingInt(stream -> stream == joins ? 0 : stream.keys.size()));
        for (EventStream stream : others) {
            boolean similar = size >= FEW_KEYS && stream.keys.size() < 2 * size && stream.bytes < Cluster.MAX_KEY_LIST_BYTES / 2;
            if (stream == joins || similar) {
                replaced.add(stream);
                size += stream.keys.size();
            }
        }
        return replaced;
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
            parts.get(parts.size() - 1).add(key);
            bytes += Json.write(key).getBytes(StandardCharsets.UTF_8).length + 1;
        }
        return parts;
    }
}
