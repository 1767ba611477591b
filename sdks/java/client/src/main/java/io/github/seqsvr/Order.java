package io.github.seqsvr;

import java.util.ArrayDeque;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Starts the writes of a key in the order of their calls. The gates alone cannot: two such calls wait at
 * different gates if one is large or spans Sets, or if the routes have changed between them.
 *
 * <p>The monitor guards the places. No call's code runs under it.
 */
final class Order {
    private record Name(String space, String key) {}

    /** A write that could not start at once. */
    static final class Place {
        private final Set<Place> behind = new LinkedHashSet<>();
        private List<Name> names;
        /** How many earlier writes of the same keys have not started. */
        private int ahead;
        /** Set once the call has room, or has ended. */
        private Runnable start;
    }

    private final Map<Name, Place> last = new ConcurrentHashMap<>();
    private volatile int waiting;

    /** Tells whether an earlier write of any of the keys has yet to start. */
    boolean blocks(String space, List<String> keys) {
        return waiting > 0 && keys.stream().anyMatch(key -> last.containsKey(new Name(space, key)));
    }

    synchronized Place join(String space, List<String> keys) {
        Place place = new Place();
        place.names = keys.stream().map(key -> new Name(space, key)).toList();
        for (Name name : place.names) {
            Place earlier = last.put(name, place);
            if (earlier != null && earlier != place && earlier.behind.add(place)) {
                place.ahead++;
            }
        }
        waiting++;
        return place;
    }

    /** Runs {@code start} after those of the places ahead. Only the first call for a place counts. */
    void ready(Place place, Runnable start) {
        synchronized (this) {
            if (place.start != null) {
                return;
            }
            place.start = start;
            if (place.ahead > 0) {
                return;
            }
        }
        Queue<Place> due = new ArrayDeque<>(2);
        for (Place next = place; next != null; next = due.poll()) {
            try {
                next.start.run();
            } catch (RuntimeException | OutOfMemoryError e) { // all later writes of its keys depend on this thread
                SeqsvrClient.LOG.log(System.Logger.Level.WARNING, "cannot start a call", e);
            }
            remove(next, due);
        }
    }

    private synchronized void remove(Place place, Queue<Place> due) {
        place.names.forEach(name -> last.remove(name, place));
        waiting--;
        for (Place later : place.behind) {
            later.ahead--;
            if (later.ahead == 0 && later.start != null) {
                due.add(later);
            }
        }
        place.behind.clear();
    }
}
