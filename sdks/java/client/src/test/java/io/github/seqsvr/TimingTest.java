package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests what the hook and the error of a timeout say about where a call's time went. */
@Timeout(60)
class TimingTest {
    private final List<CallEvent> events = new ArrayList<>();

    private static boolean report(MockNode.Request request, String... lines) {
        request.exchange().getResponseHeaders().put("Server-Timing", List.of(lines));
        return false;
    }

    @Test
    void onlyAWellFormedMetricOfTheNodeCounts() {
        Map.of("seqsvr;dur=412.3, queue;dur=0.2, store;dur=411.8", 412_300_000L,
                "cdn;desc=\"a\\\", seqsvr;dur=9\";dur=1 , seqsvr ; desc=x; DUR=\"12\"", 12_000_000L,
                "seqsvr-proxy;dur=5, store;dur=7", 0L,
                "seqsvr;dur=-1", 0L,
                "seqsvr;dur=NaN", 0L,
                "seqsvr;dur=12ms", 0L,
                "seqsvr;dur=" + "9".repeat(30), 0L,
                "seqsvr,;\"", 0L).forEach((header, nanos) -> assertEquals(nanos, Hints.nodeNanos(header), header));
    }

    @Test
    void theHookDescribesTheKeyThatFinishedLast() throws Exception {
        MockNode.Interceptor slow = request -> switch (request.n()) {
            case 1 -> report(request, "seqsvr;dur=99") || request.reply(200, Json.write(Map.of("results", List.of(
                    Map.of("key", "a", "error", MockNode.problem(503, "not_ready")),
                    Map.of("key", "b", "first", 1, "count", 1, "prev", 0)))));
            case 2 -> new CompletableFuture<Boolean>().completeOnTimeout(false, 100, TimeUnit.MILLISECONDS).join()
                    || report(request, "cdn;dur=1", "seqsvr;dur=12.5", "proxy;dur=2");
            default -> false;
        };
        try (MockNode node = new MockNode(slow)) {
            Space conv = node.space(node.options().onCall(events::add));
            conv.allocMany(List.of("a", "b"));
            conv.alloc("a");
            CallEvent event = events.get(0);
            assertEquals("127.0.0.1:" + node.port, event.node());
            assertEquals(Duration.ofNanos(12_500_000), event.nodeTime());
            assertTrue(event.queued().toNanos() > 0 && event.duration().minus(event.queued()).toMillis() >= 100);
            assertEquals(Duration.ZERO, events.get(1).nodeTime());
        }
    }

    @Test
    void aTimeoutSaysWhereTheTimeWent() throws Exception {
        MockNode.Interceptor failsThenHangs =
                request -> request.n() > 1 || report(request, "seqsvr;dur=400.2") || request.refuse(503, "not_ready");
        try (MockNode node = new MockNode(failsThenHangs)) {
            Space conv = node.space(node.options().onCall(events::add).timeout(Duration.ofSeconds(2)));
            String sent = assertThrows(UnavailableException.class, () -> conv.alloc("a")).getMessage();
            assertTrue(sent.matches("no node served the call within 2000 ms; the last failure was: .*not_ready \\(\\d+ ms in the "
                    + "client's queue, then \\d+ ms in 2 attempts, the last at 127.0.0.1:\\d+, which reported 400 ms\\)"), sent);

            // This call waits for the reply to its key's earlier write.
            Space hasty = conv.withTimeout(Duration.ofMillis(20));
            String unsent = assertThrows(UnavailableException.class, () -> hasty.alloc("a")).getMessage();
            assertTrue(unsent.matches(".* within 20 ms \\(\\d+ ms in the client's queue; nothing was sent\\)"), unsent);
            CallEvent event = events.get(1);
            Duration took = event.duration();
            assertEquals(new CallEvent("alloc", "conv", 1, took, 0, event.error(), "", took, Duration.ZERO), event);
        }
    }

    @Test
    void theTimeThatOneNodeHasReportedIsNotAttributedToTheNext() throws Exception {
        AtomicInteger requests = new AtomicInteger();
        MockNode.Interceptor failsThenHangs = request ->
                requests.incrementAndGet() > 1 || report(request, "seqsvr;dur=400") || request.refuse(503, "not_ready");
        try (MockNode first = new MockNode(failsThenHangs); MockNode second = new MockNode(failsThenHangs)) {
            CompletableFuture<CallEvent> event = new CompletableFuture<>();
            Space conv = first.space(first.options().urls(List.of(first.url, second.url)).onCall(event::complete));
            CompletableFuture<Allocation> call = conv.async().alloc("a");
            MockNode.until(() -> first.requests.size() == 1 && second.requests.size() == 1);
            call.cancel(false);
            assertEquals(List.of(2, Duration.ZERO), List.of(event.get().attempts(), event.get().nodeTime()));
        }
    }

    @Test
    void theConstructorOfEarlierReleasesDescribesACallThatSentNothing() {
        CallEvent event = new CallEvent("alloc", "conv", 1, Duration.ofSeconds(1), 0, Optional.empty(),
                "", Duration.ofSeconds(1), Duration.ZERO);
        assertEquals(List.of("", event.duration(), Duration.ZERO), List.of(event.node(), event.queued(), event.nodeTime()));
    }
}
