package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiPredicate;
import java.util.function.IntFunction;
import java.util.function.IntUnaryOperator;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class OverloadTest {
    private static final Map<String, Object> DOWN =
            Map.of("status", 503, "kind", "unavailable", "detail", "Set s2 is down", "set_down", "s2");
    private static final Map<String, Object> OVERLOADED =
            Map.of("status", 429, "kind", "busy", "detail", "overloaded", "overloaded", true);

    private record Sent(Gate.Ticket ticket, int at, int due) {}

    private record Counts(int served, int refused, int late) {}

    private final Gate gate = new Gate();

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
                gate.answered(now, new Window.Answer(call.at, 100, false));
                gate.leave(call.ticket);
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
                sent.add(new Sent(ticket, now, free + commit));
            }
        }
        return new Counts(answered - late, refused, late);
    }

    /** Returns the calls that are decided at this time. */
    private List<Gate.Ticket> offer(int now, int calls, int timeout) {
        List<Gate.Ticket> decided = new ArrayList<>();
        for (int i = 0; i < calls; i++) {
            Gate.Ticket ticket = new Gate.Ticket(100, timeout, now + timeout, null);
            if (gate.tryTake(now, ticket)) {
                decided.add(ticket);
            } else {
                gate.enqueue(now, ticket);
            }
        }
        for (Gate.Ticket ticket = gate.next(now); ticket != null; ticket = gate.next(now)) {
            decided.add(ticket);
        }
        return decided;
    }

    private static IntUnaryOperator every(int pause) {
        return now -> now % pause == 0 ? 1 : 0;
    }

    @Test
    void aSurgeIsServedAtTheCapacityAndTheRestIsRefused() {
        Counts counts = simulate(every(5), 1000, 5, 0);
        assertTrue(counts.served >= 950 && counts.late <= 10, counts.toString());
        assertTrue(gate.window.limit() < 1024);
    }

    @Test
    void aBurstThatFitsItsDeadlinesSucceeds() {
        assertEquals(new Counts(400, 0, 0), simulate(now -> now == 0 ? 400 : 0, 10_000, 5, 0));
    }

    @Test
    void aSlowDiskIsNoOverload() {
        assertEquals(new Counts(500, 0, 0), simulate(every(40), 10_000, 500, 0));
    }

    @Test
    void anElectionRefusesNoCallWithTheDefaultTimeout() {
        assertEquals(new Counts(500, 0, 0), simulate(every(40), 10_000, 5, 1800));
    }

    @Test
    void stuckCallsGiveUpTheirRoomAndTheOneBehindThemKeepsItsChance() {
        assertEquals(11, offer(0, 12, 1050).size());
        assertNull(gate.next(999));
        assertEquals(100, gate.next(1000).room);
    }

    private boolean admits(int now, int timeout, int left) {
        gate.enqueue(now - 10, new Gate.Ticket(1, timeout, now + left, null));
        gate.answered(now, new Window.Answer(now - 10, 1, false));
        return gate.next(now).room > 0;
    }

    @Test
    void afterARefusalCallsLikeItNeedAWideMarginForASecond() {
        assertTrue(admits(100, 1000, 200));
        assertFalse(admits(200, 1000, 1));
        assertFalse(admits(300, 1000, 200));
        assertTrue(admits(400, 10_000, 200));
        assertTrue(admits(1400, 1000, 200));
    }

    @Test
    void theDelayOfCalmTimesDoesNotShrinkACongestedWindow() {
        for (int i = 1; i <= 30; i++) {
            gate.window.answered(400 * i + 400, new Window.Answer(400 * i, 1, i == 30), 1);
        }
        assertEquals(1024, gate.window.limit());
    }

    @Test
    void theBudgetCoversAFailoverAndNothingDuringCongestion() {
        Budget budget = new Budget();
        IntUnaryOperator granted = now -> (int) IntStream.range(0, 50).filter(i -> budget.spend(now)).count();
        assertEquals(20, granted.applyAsInt(0));
        assertEquals(2, granted.applyAsInt(1000));
        IntStream.range(0, 35).forEach(i -> budget.earn());
        assertEquals(3, granted.applyAsInt(1000));
        budget.freeze(60_000);
        assertEquals(0, granted.applyAsInt(60_999));
        assertEquals(20, granted.applyAsInt(61_000));
    }

    @Test
    void retriesAndPollsLeaveHalfOfTheBudgetToSecondAttempts() {
        Budget budget = new Budget();
        assertEquals(10, IntStream.range(0, 50).filter(i -> budget.spendSpare(0)).count());
        assertEquals(10, IntStream.range(0, 50).filter(i -> budget.spend(0)).count());
    }

    @Test
    void aReportOfADownSetIsDoubtedRarelyAndOnlyWhileNothingIsServed() {
        SetState state = new SetState();
        state.served(0);
        assertEquals(List.of(false, true, false, true), Stream.of(999, 1000, 5999, 6000).map(state::doubtsNode).toList());
    }

    /** {@code fails} takes a key and the request's number. */
    private static MockNode failing(Map<String, Object> problem, BiPredicate<String, Integer> fails) throws IOException {
        return failing(n -> problem, fails);
    }

    private static MockNode failing(IntFunction<Map<String, Object>> problem, BiPredicate<String, Integer> fails)
            throws IOException {
        return new MockNode(request -> {
            List<Object> results = new ArrayList<>();
            for (String key : request.keys()) {
                Map<String, Object> allocation = Map.of("key", key, "first", 1, "count", 1, "prev", 0);
                results.add(fails.test(key, request.n()) ? Map.of("error", problem.apply(request.n())) : allocation);
            }
            return request.reply(200, Json.write(Map.of("results", results)));
        });
    }

    private static void assertRoutedCallOutlasts(int reports, String otherKey) throws IOException {
        Json table = Json.parse("""
                {"sets": [{"name": "s1", "nodes": ["a"], "owners": [0]}, {"name": "s2", "nodes": ["a"], "owners": [0]}],
                 "spaces": [{"name": "uid", "kind": "uid", "exact": false,
                             "ranges": [{"from": "0", "set": "s1"}, {"from": "1000", "set": "s2"}]}]}""");
        AtomicInteger attempts = new AtomicInteger();
        try (MockNode node = failing(DOWN, (key, n) -> key.equals("1") && attempts.incrementAndGet() <= reports);
                SeqsvrClient client = node.options().build()) {
            Cluster cluster = new Cluster(node.options());
            client.backend.router().install(table.list("spaces", Json.class), table.list("sets", Json.class),
                    cluster, Map.of("a", cluster.current()));
            assertEquals(1, client.space("uid").allocMany(List.of("1", otherKey)).get(0).get().first());
        }
    }

    @Test
    void oneNodesReportThatItsOwnSetIsDownFailsNoKey() throws IOException {
        assertRoutedCallOutlasts(1, "1000");
    }

    @Test
    void aCallWithinOneSetWaitsAlthoughAPartOfItWasServed() throws IOException {
        assertRoutedCallOutlasts(2, "2");
    }

    private static Space withTwoUrls(MockNode node) {
        return node.space(node.options().urls(node.url + "/a," + node.url + "/b"));
    }

    private static void assertTwoRequestsToOneUrl(MockNode node) {
        assertEquals(2, node.requests.size());
        assertEquals(node.requests.get(0).exchange().getRequestURI(), node.requests.get(1).exchange().getRequestURI());
    }

    @Test
    void aDownSetFailsItsKeysBesideHealthyOnesAndTheClientKeepsItsNode() throws IOException {
        try (MockNode node = failing(DOWN, (key, n) -> key.equals("lost"))) {
            Space conv = withTwoUrls(node);
            List<Result<Allocation>> results = conv.allocMany(List.of("lost", "a"));
            assertEquals("Set s2 is down", results.get(0).error().getMessage());
            assertFalse(results.get(0).error().mayHaveAllocated());
            assertTrue(results.get(1).isOk());
            conv.alloc("a");
            assertTwoRequestsToOneUrl(node);
        }
    }

    @Test
    void aCallWaitsForADownSetIfItHasNoOtherKeysOrExtraPatience() throws IOException {
        try (MockNode node = failing(DOWN, (key, n) -> key.equals("lost") && n % 2 == 1)) {
            Space conv = node.space();
            assertEquals(1, conv.alloc("lost").first());
            assertTrue(conv.withTimeout(Duration.ofSeconds(11)).allocMany(List.of("lost", "a")).get(0).isOk());
        }
    }

    @Test
    void anOverloadedNodeKeepsTheClientAndGetsACallsKeysAgainTogether() throws IOException {
        try (MockNode node = failing(OVERLOADED, (key, n) -> n == 1)) {
            assertTrue(withTwoUrls(node).allocMany(List.of("a", "b")).stream().allMatch(Result::isOk));
            assertTwoRequestsToOneUrl(node);
        }
    }

    private static int limitAfterRest(int delay, int inFlight, boolean congested) {
        Window window = new Window();
        window.answered(5, new Window.Answer(0, 1, false), 1);
        window.answered(105, new Window.Answer(100, 1, false), 1);
        window.answered(200 + delay, new Window.Answer(200, 1, congested), inFlight);
        return window.limit();
    }

    @Test
    void aCalmWindowRestsAtTwiceItsUseAndOpensForASlowDiskButNotForCongestion() {
        assertEquals(256, limitAfterRest(5, 1, false));
        assertEquals(400, limitAfterRest(5, 200, false));
        assertEquals(410, limitAfterRest(30, 1, false));
        assertEquals(1024, limitAfterRest(400, 256, false));
        assertEquals(128, limitAfterRest(400, 256, true));
    }

    @Test
    void anOverloadedNodeGetsMoreTimeForACommitAfterTheSecondTimeout() throws IOException {
        Map<String, Object> unconfirmed = Map.of(
                "status", 504, "kind", "unknown_result", "detail", "late", "may_have_allocated", true, "overloaded", true);
        try (MockNode node = failing(n -> n == 1 ? OVERLOADED : unconfirmed, (key, n) -> n <= 3)) {
            node.space(node.options().attemptTimeout(Duration.ofSeconds(7))).allocMany(List.of("a", "b"));
            List<Long> told = node.requests.stream().map(request -> request.body().number("timeout_ms")).toList();
            assertEquals(List.of(4000L, 4000L, 4000L, 5000L), told);
        }
    }

    @Test
    void aCongestedNodeIsToldTheFirstDeadlineThatItCanMeet() throws IOException {
        assertToldSecondTimeout(1900, 4500, 7000);
        assertToldSecondTimeout(2500, 4500, 12_000);
    }

    private static void assertToldSecondTimeout(Integer... timeouts) throws IOException {
        try (MockNode node = new MockNode(request -> false); SeqsvrClient client = node.options().build()) {
            SetState state = client.backend.router().seeds.state();
            state.budget.freeze(Long.MAX_VALUE / 2);
            for (int i = 0; i < 100; i++) { // The usual delay becomes 2.1 s.
                state.gateOf(Operation.ALLOC).answered(1400, new Window.Answer(0, 1, false));
            }
            AsyncSpace conv = client.space("conv").async();
            List<CompletableFuture<Allocation>> calls;
            synchronized (client.backend) { // No request starts before all calls are queued.
                calls = Stream.of(timeouts).map(ms -> conv.withTimeout(Duration.ofMillis(ms)).alloc("a")).toList();
            }
            calls.get(2).join();
            long told = node.requests.get(0).body().number("timeout_ms");
            assertTrue(told > timeouts[0] && told <= timeouts[1], "timeout_ms is " + told);
        }
    }

    @Test
    void callsThatWaitForRoomKeepTheirOrderOrEndUnsentWithOneError() throws IOException {
        try (MockNode node = new MockNode(request -> false); SeqsvrClient client = node.options().build()) {
            // These tickets fill the window. They are dated in the future, so they never count as stuck.
            SetState state = client.backend.router().seeds.state();
            Gate allocations = state.gateOf(Operation.ALLOC);
            List<Gate.Ticket> tickets = Stream.generate(() -> new Gate.Ticket(512, 0, 0, null)).limit(2).toList();
            tickets.forEach(ticket -> allocations.tryTake(Long.MAX_VALUE, ticket));
            AsyncSpace conv = client.space("conv").async();
            List<Result<Allocation>> unsent =
                    conv.withTimeout(Duration.ofMillis(1)).allocMany(List.of("a", "b"), 1, "m1").join();
            assertSame(unsent.get(0).error(), unsent.get(1).error());
            assertEquals(Optional.of("m1"), unsent.get(0).error().requestId());

            List<CompletableFuture<Allocation>> calls = new ArrayList<>();
            for (int i = 0; i < 2000; i++) {
                calls.add(conv.alloc("a"));
                if (i == 100) {
                    tickets.forEach(ticket -> state.leave(allocations, ticket));
                }
            }
            for (int i = 0; i < calls.size(); i++) {
                assertEquals(i + 1, calls.get(i).join().first());
            }
        }
    }
}
