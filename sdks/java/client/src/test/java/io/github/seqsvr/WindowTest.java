package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.function.IntUnaryOperator;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Runs a window in virtual time. The test takes the place of the window's thread. */
class WindowTest {
    private record Sent(Gate.Ticket ticket, Limit.Answer answer, int due) {}

    private record Counts(int served, int refused, int late) {}

    private final Window window = new Window(_ -> true);

    /** Offers calls of 100 keys for 20 s to a cluster that serves 50 of them a second. A stall begins after 5 s. */
    private Counts simulate(IntUnaryOperator arrivals, int timeout, int commit, int stall) {
        Queue<Sent> sent = new ArrayDeque<>();
        int answered = 0;
        int refused = 0;
        int late = 0;
        int free = 0;
        for (int now = 0; now < 40_000; now++) {
            while (!sent.isEmpty() && sent.element().due <= now) {
                Sent call = sent.remove();
                window.answered(now, call.answer);
                window.release(call.ticket, 100);
                answered++;
                late += now > call.ticket.deadline ? 1 : 0;
            }
            for (Gate.Ticket ticket : offer(now, now < 20_000 ? arrivals.applyAsInt(now) : 0, timeout)) {
                if (ticket.room == 0) {
                    refused++;
                    continue;
                }
                free = Math.max(free, now) + 20;
                if (free >= 5000) {
                    free = Math.max(free, 5000 + stall);
                }
                sent.add(new Sent(ticket, new Limit.Answer(now, 100, free - now > 75, false), free + commit));
            }
        }
        return new Counts(answered - late, refused, late);
    }

    /** Returns the calls that are decided at this time. */
    private List<Gate.Ticket> offer(int now, int calls, int timeout) {
        List<Gate.Ticket> decided = new ArrayList<>();
        for (int i = 0; i < calls; i++) {
            waiting(100, timeout, now + timeout);
        }
        do {
            for (Gate.Ticket ticket = window.next(now); ticket != null; ticket = window.next(now)) {
                decided.add(ticket);
            }
        } while (window.review(now) == 0);
        return decided;
    }

    private static IntUnaryOperator every(int pause) {
        return now -> now % pause == 0 ? 1 : 0;
    }

    @Test
    void aSurgeIsServedAtTheCapacityAndTheRestIsRefused() {
        Counts counts = simulate(every(5), 1000, 5, 0);
        assertTrue(counts.served >= 950 && counts.late <= 10, counts.toString());
    }

    @Test
    void aBurstThatFitsItsDeadlinesSucceeds() {
        assertEquals(new Counts(400, 0, 0), simulate(now -> now == 0 ? 400 : 0, 10_000, 5, 0));
    }

    @Test
    void aSlowDiskIsNoOverload() {
        assertEquals(new Counts(500, 0, 0), simulate(every(40), 600, 500, 0));
    }

    @Test
    void anElectionRefusesNoCallWithTheDefaultTimeout() {
        assertEquals(new Counts(500, 0, 0), simulate(every(40), 10_000, 5, 1800));
    }

    private Gate.Ticket waiting(int keys, int timeout, int deadline) {
        Gate.Ticket ticket = new Gate.Ticket(keys, timeout, deadline, null);
        window.enqueue(ticket);
        return ticket;
    }

    @Test
    void timelyReviewsStartABurstWithoutAnyReplyAndALateReviewStartsNothing() {
        assertEquals(11, offer(0, 100, 10_000).size());
        assertEquals(List.of(0, 0, 11, 22, 44), Stream.of(22, 46, 47, 48, 49).map(now -> offer(now, 0, 0).size()).toList());
    }

    @Test
    void aSmallCallPassesLargeOnesAndStuckCallsGiveUpTheirRoom() {
        window.refused(0, 0);
        Gate.Ticket first = waiting(5000, 10_000, 10_000);
        assertSame(first, window.next(0));
        Gate.Ticket large = waiting(129, 10_000, 10_000);
        assertSame(waiting(128, 10_000, 10_000), window.next(0));
        assertNull(window.next(499));
        assertSame(large, window.next(500));
    }

    private boolean admits(int now, int timeout, int left, boolean congested) {
        waiting(1, timeout, now + left);
        window.answered(now, new Limit.Answer(now - 10, 1, congested, false));
        return window.next(now).room > 0;
    }

    @Test
    void onlyACongestedWindowRefusesAndThenNeedsAWideMarginForASecond() {
        assertTrue(admits(50, 1000, 1, false));
        assertTrue(admits(100, 1000, 200, true));
        assertFalse(admits(200, 1000, 1, true));
        assertFalse(admits(300, 1000, 200, true));
        assertTrue(admits(400, 10_000, 2000, true));
        assertTrue(admits(1400, 1000, 200, true));
    }

    @Test
    void aRefusalOfAWaitingCallKeepsAReportAlive() {
        window.refused(0, 0);
        waiting(1, 1000, 901);
        assertEquals(0, window.next(900).room);
        assertTrue(window.isCongested(1899));
    }

    @Test
    void aKeyNeedsTimeOnlyAtACongestedWindowWhoseFirstSampleCountsInFull() {
        window.answered(400, new Limit.Answer(0, 1, true, false));
        assertEquals(700, window.timeNeeded(400, 2000));
        assertEquals(300, window.timeNeeded(400, 600));
        assertEquals(Double.NEGATIVE_INFINITY, window.timeNeeded(1400, 2000));
    }

    @Test
    void aCallThatTimesOutWhileItWaitsIsBusyOnlyAtACongestedWindow() {
        Gate.Ticket ticket = waiting(1, 1000, 1000);
        assertFalse(window.refusesAtDeadline(0, ticket));
        window.refused(0, 0);
        assertTrue(window.refusesAtDeadline(0, ticket));
        assertFalse(window.refusesAtDeadline(0, window.next(0)));
    }

    @Test
    void theLimitHasACeilingAtWhichTheReviewsPause() {
        Limit limit = new Limit();
        assertEquals(List.of(true, false), List.of(limit.review(0, 0, 1_000_000), limit.review(0, 0, 1_000_000)));
        assertEquals(32_768, limit.keys);
        limit.answered(100, new Limit.Answer(0, 1000, false, true), 1_000_000);
        assertEquals(32_768, limit.keys);
    }
}
