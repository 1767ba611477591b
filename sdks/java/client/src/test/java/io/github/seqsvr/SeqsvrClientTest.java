package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Path;
import java.security.cert.CertPathBuilderException;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import javax.net.ssl.SSLException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class SeqsvrClientTest {
    private static SeqsvrException errorOf(CompletableFuture<?> future) {
        return (SeqsvrException) assertThrows(CompletionException.class, future::join).getCause();
    }

    private static List<Object> firsts(List<Result<Allocation>> results) {
        return results.stream().<Object>map(r -> r.isOk() ? r.value().first() : r.error().kind()).toList();
    }

    @Test
    void aBadKeyFailsAlone() throws Exception {
        try (MockNode node = new MockNode(_ -> false)) {
            Space conv = node.space(node.options().urls(node.url + "/tools/seq//"));
            String odd = "\"\\\n\u00e9\ud83d\ude00";
            List<Result<Allocation>> results = conv.allocMany(Arrays.asList("a", "bad", "", null, "\ud800", "a", odd), 3, null);
            String invalid = "invalid_argument";
            assertEquals(List.of(1L, invalid, invalid, invalid, invalid, 4L, 1L), firsts(results));
            assertEquals(odd, results.get(6).get().key());
            assertEquals(1, node.requests.size());
            assertEquals("/tools/seq/v1/alloc?numbers=number", node.requests.get(0).exchange().getRequestURI().toString());
            assertTrue(node.requests.get(0).body().list("request_ids", String.class).get(0).startsWith("e55e951d-007a-9"));
            assertEquals(List.of(), conv.async().allocMany(List.of()).join());
        }
    }

    @Test
    void waitingCallsShareARequest() throws Exception {
        CompletableFuture<Boolean> gate = new CompletableFuture<>();
        try (MockNode node = new MockNode(_ -> gate.join())) {
            AsyncSpace conv = node.space().async();
            var calls = IntStream.range(0, 100).mapToObj(i -> conv.alloc("k" + i, i + 1, null)).toList();
            gate.complete(false);
            IntStream.range(0, 100).forEach(i -> assertEquals(i + 1, calls.get(i).join().last()));
            assertTrue(node.requests.size() <= 3);
        }
    }

    @Test
    void aLargeCallIsSplitBelowTheBodyLimit() throws Exception {
        try (MockNode node = new MockNode(_ -> false)) {
            List<String> keys = IntStream.range(0, 1000).mapToObj(i -> "\1".repeat(120) + i).toList();
            assertEquals(keys, node.space().allocMany(keys).stream().map(result -> result.get().key()).toList());
            assertTrue(node.requests.stream().allMatch(request -> request.text().length() < 256 * 1024));
        }
    }

    @Test
    void aKeyKeepsItsOrderAcrossBusyReplies() throws Exception {
        try (MockNode node = new MockNode(request -> request.n() % 3 != 0 && request.refuse(429, "busy"))) {
            AsyncSpace conv = node.space().async();
            var calls = IntStream.range(0, 2000).mapToObj(_ -> conv.alloc("a")).toList();
            assertEquals(LongStream.rangeClosed(1, 2000).boxed().toList(), calls.stream().map(c -> c.join().first()).toList());
        }
    }

    @Test
    void aTimeoutOrACancellationEndsOnlyItsOwnCall() throws Exception {
        CompletableFuture<Boolean> gate = new CompletableFuture<>();
        try (MockNode node = new MockNode(_ -> gate.join())) {
            Space conv = node.space();
            CompletableFuture<Allocation> sent = conv.async().alloc("a");
            MockNode.until(() -> node.requests.size() == 1);
            sent.cancel(true);
            conv.async().alloc("a").cancel(true);
            CompletableFuture<Allocation> patient = conv.async().alloc("a");
            Space hasty = conv.withTimeout(Duration.ofMillis(5));
            assertFalse(assertThrows(UnavailableException.class, () -> hasty.alloc("a")).mayHaveAllocated());
            assertEquals("unavailable", errorOf(hasty.async().alloc("a")).kind());
            Thread.currentThread().interrupt();
            assertEquals("cancelled", assertThrows(UnavailableException.class, () -> conv.alloc("a")).kind());
            assertTrue(Thread.interrupted());
            gate.complete(false);
            assertEquals(2, patient.join().first());
            assertEquals(3, conv.alloc("a").first());
        }
    }

    @Test
    void callbacksThatBlockDoNotHoldUpOtherCalls() throws Exception {
        CompletableFuture<Boolean> gate = new CompletableFuture<>();
        try (MockNode node = new MockNode(_ -> gate.join())) {
            AsyncSpace conv = node.space().async();
            var calls = IntStream.range(0, 400).mapToObj(_ -> conv.alloc("a").thenApply(_ -> conv.alloc("b").join())).toList();
            gate.complete(false);
            assertEquals(400, calls.stream().map(call -> call.join().first()).distinct().count());
        }
    }

    @Test
    void callsLeaveSilentAndBrokenNodesWithTheSameRequestId() throws Exception {
        try (MockNode silent = new MockNode(_ -> true);
                MockNode broken = new MockNode(request -> request.reply(200, "{\"results\":[{}]}"));
                MockNode good = new MockNode(request -> request.n() == 1 && request.refuse(502, "unavailable"))) {
            Space conv = good.space(good.options().urls(silent.url, broken.url, good.url).attemptTimeout(Duration.ofMillis(200)));
            assertEquals("a", conv.alloc("a").key());
            assertEquals(1, List.of(silent, broken, good).stream().flatMap(node -> node.requests.stream())
                    .map(request -> request.body().list("request_ids", String.class)).distinct().count());
        }
    }

    @Test
    void anErrorSaysWhetherANumberMayHaveBeenAllocated() throws Exception {
        Map<MockNode.Interceptor, Boolean> cases = Map.of(
                request -> request.refuse(503, "not_ready"), false,
                request -> request.refuse(504, "unknown_result"), true,
                request -> request.reply(502, "<html>"), true,
                request -> request.reply(200, "{\"results\":["), true);
        for (var c : cases.entrySet()) {
            try (MockNode node = new MockNode(r -> r.n() == 1 ? c.getKey().handle(r) : r.refuse(401, "unauthorized"))) {
                RefusedException error = assertThrows(RefusedException.class, () -> node.space().alloc("a", "m1"));
                assertEquals(c.getValue(), error.mayHaveAllocated());
                assertEquals(Optional.of("m1"), error.requestId());
            }
        }
    }

    @Test
    void aClientWithAClusterIdTakesNoNumberFromANodeThatDoesNotConfirmIt() throws Exception {
        try (MockNode node = new MockNode(_ -> false)) {
            assertEquals(1, node.space().alloc("a").first());
            assertEquals("unsupported", errorOf(node.space(node.options().clusterId("x")).async().alloc("a")).kind());
        }
    }

    @Test
    void theClientRefusesANewClusterIdWhetherOrNotItWasGivenOne() throws Exception {
        AtomicReference<String> id = new AtomicReference<>("before");
        MockNode.Interceptor checkId = request -> {
            request.exchange().getResponseHeaders().set("Seqsvr-Cluster-Id", id.get());
            String expected = request.header("Seqsvr-Cluster-Id");
            if (request.exchange().getRequestMethod().equals("HEAD")) {
                return request.reply(404, "");
            }
            return expected != null && !expected.equals(id.get()) && request.refuse(421, "wrong_cluster");
        };
        try (MockNode node = new MockNode(checkId)) {
            Space free = node.space();
            Space pinned = node.space(node.options().clusterId("before"));
            assertEquals(List.of(1L, 2L), List.of(free.alloc("a").first(), pinned.alloc("a").first()));
            id.set("restored");
            assertEquals("wrong_cluster", assertThrows(RefusedException.class, () -> pinned.alloc("a")).kind());
            assertEquals("wrong_cluster", assertThrows(RefusedException.class, () -> free.alloc("a")).kind());
        }
    }

    @Test
    void theTokenIsSentAndShownNowhere() throws Exception {
        try (MockNode node = new MockNode(request -> request.reply(401, "" + request.header("Authorization")))) {
            SeqsvrException error = errorOf(node.space(node.options().token(" s3cret\n")).async().alloc("a"));
            assertEquals("unauthorized", error.kind());
            assertNull(node.requests.get(0).header("Authorization"));
            assertEquals("Bearer s3cret", node.requests.get(1).header("Authorization"));
            assertFalse(error.toString().contains("s3cret"));
            for (SeqsvrClient.Builder options : List.of(node.options().token("s3cret\nx"), node.options().urls(),
                    node.options().urls("http://u:s3cret@a"), node.options().urls("s3cret:7180"),
                    node.options().caFile(Path.of("missing.pem")))) {
                assertFalse(assertThrows(RefusedException.class, options::build).toString().contains("s3cret"));
            }
        }
    }

    @Test
    void theHookRunsOncePerCallAndMayThrow() throws Exception {
        List<List<Object>> events = new ArrayList<>();
        try (MockNode node = new MockNode(request -> request.n() == 1 && request.refuse(429, "busy"))) {
            Space conv = node.space(node.options().onCall(event -> {
                events.add(List.of(Thread.currentThread(), event.operation(), event.keys(), event.attempts()));
                event.error().ifPresent(_ -> {
                    throw new IllegalStateException("expected by the test");
                });
            }));
            conv.alloc("a");
            assertEquals(List.of(2L, "invalid_argument"), firsts(conv.allocMany(List.of("a", "bad"))));
            Thread caller = Thread.currentThread();
            assertEquals(List.of(List.of(caller, "alloc", 1, 2), List.of(caller, "alloc", 2, 1)), events);
        }
    }

    @Test
    void closeFailsTheCallsInFlightAndLaterOnes() throws Exception {
        try (MockNode node = new MockNode(_ -> true)) {
            SeqsvrClient client = node.options().build();
            CompletableFuture<Allocation> call = client.space("conv").async().alloc("a");
            MockNode.until(() -> node.requests.size() == 1);
            client.close();
            assertEquals("closed", errorOf(call).kind());
            assertTrue(errorOf(call).mayHaveAllocated());
            assertEquals("closed", assertThrows(UnavailableException.class, () -> client.space("conv").current("a")).kind());
        }
    }

    @Test
    void aPingNeedsCredentialsAndAReadyNode() throws Exception {
        AtomicReference<Integer> readiness = new AtomicReference<>(503);
        MockNode.Interceptor probes = request -> {
            if (request.exchange().getRequestURI().getPath().equals("/readyz")) {
                return request.reply(readiness.get(), "text");
            }
            request.exchange().getResponseHeaders().set("Seqsvr-Cluster-Id", "one");
            String parsed = Json.write(Map.of("kind", "segment", "id", "1"));
            return request.header("Authorization") == null ? request.refuse(401, "unauthorized") : request.reply(200, parsed);
        };
        try (MockNode node = new MockNode(probes);
                SeqsvrClient client = node.options().token("t").clusterId("one").build();
                SeqsvrClient stranger = node.options().build()) {
            assertThrows(UnavailableException.class, () -> client.ping(Duration.ofMillis(500)));
            readiness.set(200);
            client.ping(Duration.ofSeconds(30));
            assertThrows(RefusedException.class, () -> stranger.ping(Duration.ofSeconds(30)));
        }
    }

    @Test
    void urlsMayBeSeparatedByCommas() throws Exception {
        try (MockNode down = new MockNode(request -> request.refuse(503, "unavailable"));
                MockNode up = new MockNode(_ -> false)) {
            assertEquals(1, up.space(up.options().urls(down.url + ", " + up.url)).alloc("a").first());
        }
    }

    @Test
    void status400WithoutASeqsvrErrorSuggestsHttps() throws Exception {
        try (MockNode node = new MockNode(request -> request.reply(400, "not TLS"))) {
            SeqsvrException error = errorOf(node.space().async().alloc("a"));
            assertEquals("unexpected_reply", error.kind());
            assertTrue(error.getMessage().contains("https://"));
        }
    }

    @Test
    void aMissingHttpReplySuggestsThePort() throws Exception {
        MockNode.Interceptor hangUp = _ -> {
            throw new IOException("closes the connection");
        };
        try (MockNode node = new MockNode(hangUp)) {
            Cluster cluster = new Cluster(node.options());
            Cluster.Request request = new Cluster.Request("GET", "/", () -> "", 30_000, () -> false, null, _ -> {});
            Failure failure = assertThrows(Failure.class, () -> cluster.send(cluster.current(), request));
            cluster.close();
            assertTrue(failure.getMessage().contains("HTTP port"));
        }
    }

    @Test
    void anUntrustedCertificateNamesTheCaOption() {
        IOException error = new SSLException("PKIX", new CertificateException(new CertPathBuilderException()));
        assertTrue(Failure.ofConnection(error, false, false).getMessage().contains("caFile or SEQ_CA"));
    }
}
