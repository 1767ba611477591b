package io.github.seqsvr;

import java.util.HashMap;
import java.util.Map;

/** What the keys of a call share: their room in a window, and their patience with a Set that is down. */
final class Pass {
    static final int DEFAULT_TIMEOUT_MILLIS = 10_000;

    final SetState state;
    /** Null for an ID call. */
    final Gate gate;
    final Gate.Ticket ticket;

    // The monitor guards these two fields. It is taken before that of an entry.
    /** The entries that have been in a down Set, with the node's message. */
    private final Map<Entry, String> down = new HashMap<>();
    private boolean givesUp;

    Pass(SetState state, Gate gate, Gate.Ticket ticket) {
        this.state = state;
        this.gate = gate;
        this.ticket = ticket;
    }

    /** Tells whether the call is waiting behind other calls, and not only for the end of a stall. */
    boolean isQueued() {
        return gate != null && gate.queued(ticket) > 0;
    }

    void enter() {
        if (gate == null || ticket.keys == 0 || state.enter(gate, ticket)) {
            ticket.decide.accept(true);
        }
    }

    void leave() {
        if (gate != null) {
            state.leave(gate, ticket);
        }
    }

    /** A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience. */
    synchronized void served(Entry entry) {
        if (!givesUp && ticket.timeout <= DEFAULT_TIMEOUT_MILLIS && !down.containsKey(entry)) {
            givesUp = true;
            down.forEach((lost, message) -> lost.giveUp("unavailable", message));
        }
    }

    synchronized void setDown(Entry entry, String message) {
        leave();
        down.put(entry, message);
        if (givesUp) {
            entry.giveUp("unavailable", message);
        }
    }
}
