package io.github.seqsvr;

import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;

/** What the keys of a call share: their room in the windows, and their patience with a Set that is down. */
final class Permit {
    static final int DEFAULT_TIMEOUT_MILLIS = 10_000;

    final long deadline;
    final int timeout;
    /** The route of each key, and the Router's generation at their lookup. */
    final Router.Route[] routes;
    final int generation;
    private final Router router;
    private final Order order;
    private final String space;
    /** The keys if the call writes them, or else none. */
    private final List<String> written;
    private final Consumer<Boolean> decide;
    private final Map<Window, Gate.Ticket> tickets = new HashMap<>(2);
    private volatile Order.Place place;
    /** Any thread may end the call. So whoever takes a place or room reads this afterwards, and then leaves again. */
    private volatile boolean left;

    // The monitor guards these two fields. It is taken before that of an entry.
    /** The entries that have been in a down Set, with the node's message. */
    private final Map<Entry, String> down = new HashMap<>();
    private boolean givesUp;

    /** {@code decide} starts the call, or fails it as busy. */
    Permit(SeqsvrClient client, Operation operation, String space, List<String> keys, int timeout,
            Consumer<Boolean> decide) {
        this.space = space;
        this.timeout = timeout;
        this.decide = decide;
        order = client.order;
        written = operation.writes() ? keys : List.of();
        deadline = Threads.now() + timeout;
        router = client.backend.router();
        generation = router.generation();
        routes = new Router.Route[keys.size()];
        for (int i = 0; i < routes.length; i++) {
            routes[i] = router.lookup(space, keys.get(i));
            Window window = routes[i].windowOf(operation);
            if (window != null) {
                tickets.computeIfAbsent(window, _ -> new Gate.Ticket(0, timeout, deadline, this::admit)).keys++;
            }
        }
    }

    /** Tells whether a call that has run out of time was waiting at a congested window, and so is refused. */
    boolean isRefusedAtDeadline(long now) {
        return tickets.keySet().stream().anyMatch(window -> window.refusesAtDeadline(now, tickets.get(window)));
    }

    /** A call is admitted whole. It waits only at its fullest window, and takes room in the others as it starts. */
    void enter() {
        Comparator<Window> byPressure = Comparator.comparingDouble(window -> window.pressure(tickets.get(window)));
        Window fullest = tickets.keySet().stream().filter(window -> tickets.size() == 1 || !window.isSilent(Threads.now()))
                .max(byPressure).orElse(null);
        boolean waits = fullest != null && !fullest.tryTake(Threads.now(), tickets.get(fullest));
        if (waits && !written.isEmpty() || order.blocks(space, written)) {
            place = order.join(space, written);
        }
        if (waits) {
            fullest.enqueue(tickets.get(fullest));
        } else {
            admit(true);
        }
        if (left) {
            leave();
        }
    }

    /** Frees the room of one key, so that a call which waits for its last key does not hold up other calls. */
    void release(Window window) {
        if (window != null) {
            window.release(tickets.get(window), 1);
        }
    }

    void leave() {
        left = true;
        tickets.forEach((window, ticket) -> window.release(ticket, ticket.keys));
        if (place != null) {
            order.ready(place, () -> { });
        }
    }

    /** A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience. */
    synchronized void served(Entry entry) {
        if (!givesUp && timeout <= DEFAULT_TIMEOUT_MILLIS && !down.containsKey(entry)) {
            givesUp = true;
            if (!isInOneSet()) {
                down.forEach((lost, message) -> lost.giveUp("unavailable", message));
            }
        }
    }

    synchronized void setDown(Entry entry, String message) {
        down.put(entry, message);
        if (givesUp && !isInOneSet()) {
            entry.giveUp("unavailable", message);
        }
    }

    /** Whether the current routes put all keys into one Set. Such a call has no healthy part to finish early. */
    private boolean isInOneSet() {
        return tickets.size() == 1 && routes[0].choice() != null && generation == router.generation();
    }

    private void admit(boolean admitted) {
        if (!admitted) {
            decide.accept(false);
        } else if (place != null) {
            order.ready(place, this::start);
        } else {
            start();
        }
    }

    private void start() {
        tickets.forEach((window, ticket) -> window.take(Threads.now(), ticket));
        if (left) {
            leave();
        } else {
            decide.accept(true);
        }
    }
}
