package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiPredicate;
import java.util.function.IntFunction;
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

    /** Evidence and room that are dated so far in the future never expire. */
    static final long FUTURE = Long.MAX_VALUE / 4;

    @Test
    void aNodeThatReportsADownSetIsSuspectedRarelyAndOnlyWhileNothingIsServed() {
        SetState state = new SetState();
        state.served(0);
        assertEquals(List.of(false, true, false, true), Stream.of(999, 1000, 5999, 6000).map(state::suspectsNode).toList());
    }

    /** {@code fails} takes a key and the request's number. */
    private static MockNode failing(Map<String, Object> problem, BiPredicate<String, Integer> fails) throws IOException {
        return failing(_ -> problem, fails);
    }

    private static MockNode failing(IntFunction<Map<String, Object>> problem, BiPredicate<String, Integer> fails)
            throws IOException {
        return new MockNode(request -> {
            List<Object> results = new ArrayList<>();
            for (String key : request.keys()) {
                Map<String, Object> allocation = Map.of("key", key, "first", 1, "count", 1, "prev", 0);
                boolean failed = fails.test(key, request.n());
                results.add(failed ? Map.of("key", key, "error", problem.apply(request.n())) : allocation);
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
        try (MockNode node = failing(DOWN, (key, _) -> key.equals("1") && attempts.incrementAndGet() <= reports);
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
        try (MockNode node = failing(DOWN, (key, _) -> key.equals("lost"))) {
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
        try (MockNode node = failing(OVERLOADED, (_, n) -> n == 1)) {
            assertTrue(withTwoUrls(node).allocMany(List.of("a", "b")).stream().allMatch(Result::isOk));
            assertTwoRequestsToOneUrl(node);
        }
    }

    private static Window windowOf(SeqsvrClient client) {
        return client.backend.router().seeds.windowOf(Operation.ALLOC);
    }

    /** Makes a window congested for good, with a limit of 8 keys, and fills it for calls of the given size. */
    static Gate.Ticket fill(Window window, int keys) {
        window.refused(FUTURE, 0);
        Gate.Ticket ticket = new Gate.Ticket(keys, 0, 0, null);
        window.take(FUTURE, ticket);
        return ticket;
    }

    @Test
    void aReplyThatServesNoKeyStillReportsCongestion() throws IOException {
        MockNode.Interceptor congested = request -> {
            request.exchange().getResponseHeaders().add("Seqsvr-Congested", "1");
            return false;
        };
        try (MockNode node = new MockNode(congested); SeqsvrClient client = node.options().build()) {
            long began = Threads.now();
            assertFalse(client.space("conv").allocMany(List.of("bad")).get(0).isOk());
            assertTrue(windowOf(client).isCongested(began));
        }
    }

    @Test
    void aSentCallThatTimesOutKeepsAReportAlive() throws IOException {
        try (MockNode node = new MockNode(_ -> true); SeqsvrClient client = node.options().build()) {
            long began = Threads.now();
            windowOf(client).refused(began - 1000, 0);
            Space conv = client.space("conv").withTimeout(Duration.ofMillis(50));
            boolean sent = false;
            while (!sent) { // On a slow machine, a call may time out before it is sent.
                sent = conv.allocMany(List.of("a")).get(0).error().mayHaveAllocated();
            }
            assertTrue(windowOf(client).isCongested(began));
        }
    }

    @Test
    void aQueuedKeyThatIsTooLateForACongestedSetIsNotSent() throws IOException, InterruptedException {
        try (MockNode node = new MockNode(_ -> false); SeqsvrClient client = node.options().build()) {
            windowOf(client).answered(FUTURE, new Limit.Answer(FUTURE - 60_000, 1, true, false));
            Call<Allocation> call =
                    new Call<>(client, Operation.ALLOC, "conv", List.of("a"), 200, _ -> new Entry.Arguments("a", Map.of()));
            Thread.sleep(101); // The deadline counts from the construction, and the timer only from the start.
            assertEquals("busy", call.awaitAll().get(0).error().kind());
            assertEquals(List.of(), node.requests);
        }
    }

    @Test
    void aSmallCallPassesTheQueuedKeysOfALargeOne() throws IOException {
        try (MockNode node = new MockNode(request -> request.text().contains("large-"));
                SeqsvrClient client = node.options().attemptTimeout(Duration.ofMinutes(1)).build()) {
            client.space("conv").async().allocMany(IntStream.range(0, 2500).mapToObj(i -> "large-" + i).toList());
            assertTrue(client.space("conv").withTimeout(Duration.ofSeconds(5)).allocMany(List.of("small")).get(0).isOk());
        }
    }

    @Test
    void aFinishedKeyFreesItsRoom() throws IOException, InterruptedException {
        try (MockNode node = failing(DOWN, (key, _) -> key.equals("lost")); SeqsvrClient client = node.options().build()) {
            windowOf(client).answered(FUTURE, new Limit.Answer(FUTURE - 60_000, 1, false, false)); // Room is held for minutes.
            List<String> keys = new ArrayList<>(Collections.nCopies(1024, "a"));
            keys.add("lost");
            CompletableFuture<?> call = client.space("conv").withTimeout(Duration.ofMinutes(5)).async().allocMany(keys);
            windowOf(client).refused(FUTURE, 0);
            MockNode.until(() -> windowOf(client).pressure(new Gate.Ticket(1000, 0, 0, null)) == 0);
            assertFalse(call.isDone());
        }
    }

    @Test
    void anOverloadedNodeGetsMoreTimeForACommitAfterTheSecondTimeout() throws IOException {
        Map<String, Object> unconfirmed = Map.of(
                "status", 504, "kind", "unknown_result", "detail", "late", "may_have_allocated", true, "overloaded", true);
        try (MockNode node = failing(n -> n == 1 ? OVERLOADED : unconfirmed, (_, n) -> n <= 3)) {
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
        try (MockNode node = new MockNode(_ -> false); SeqsvrClient client = node.options().build()) {
            windowOf(client).refused(FUTURE, 0);
            for (int i = 0; i < 100; i++) { // The usual delay becomes 2.1 s.
                windowOf(client).latency.record(1400);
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
        try (MockNode node = new MockNode(_ -> false); SeqsvrClient client = node.options().build()) {
            Gate.Ticket ticket = fill(windowOf(client), 8);
            AsyncSpace conv = client.space("conv").async();
            List<Result<Allocation>> unsent =
                    conv.withTimeout(Duration.ofMillis(1)).allocMany(List.of("a", "b"), 1, "m1").join();
            assertSame(unsent.get(0).error(), unsent.get(1).error());
            assertEquals(Optional.of("m1"), unsent.get(0).error().requestId());

            List<CompletableFuture<Allocation>> calls = new ArrayList<>();
            for (int i = 0; i < 2000; i++) {
                calls.add(conv.alloc("a"));
                if (i == 100) {
                    windowOf(client).release(ticket, 8);
                }
            }
            for (int i = 0; i < calls.size(); i++) {
                assertEquals(i + 1, calls.get(i).join().first());
            }
        }
    }
}
