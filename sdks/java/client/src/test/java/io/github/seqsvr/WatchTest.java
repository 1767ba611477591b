package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.HashSet;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.logging.Logger;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class WatchTest {
    private static String event(String key, long current) {
        return "data: " + Json.write(Map.of("key", key, "current", current)) + "\n\n";
    }

    private static String failed(String key, int status, String kind) {
        return "event: problem\ndata: " + Json.write(Map.of("key", key, "error", MockNode.problem(status, kind))) + "\n\n";
    }

    private static boolean currentValues(MockNode.Request request) throws IOException {
        return request.stream(200, request.keys().stream()
                .map(key -> key.equals("bad") ? failed(key, 400, "invalid_argument") : event(key, 0))
                .collect(Collectors.joining()));
    }

    @Test
    void afterARestoreLowerValuesCountWhicheverStreamReports() throws Exception {
        try (SeqsvrClient fake = new FakeSeqsvrClient(); Watch watch = fake.space("conv").watch(List.of("a", "b"))) {
            watch.value("a", 50, 0);
            watch.value("b", 50, 0);
            watch.value("a", 3, 1);
            watch.value("a", 2, 1);
            watch.value("b", 4, 0); // from a node that knows nothing of the restored Set
            assertEquals(List.of(3L, 4L), List.of(watch.iterator().next().get(), watch.iterator().next().get()));
        }
    }

    @Test
    void aWatchReconnectsAndNeverGoesBack() throws Exception {
        CompletableFuture<Void> firstRead = new CompletableFuture<>();
        MockNode.Interceptor streams = request -> {
            if (!firstRead.isDone()) {
                return request.stream(200, event("a", 5)); // and then silence
            }
            return request.n() < 4 ? request.reply(200, event("a", 4)) : request.stream(200, event("a", Long.MAX_VALUE));
        };
        try (MockNode node = new MockNode(streams)) {
            var updates = node.space(node.options().attemptTimeout(Duration.ofMillis(200))).watch(List.of("a")).iterator();
            assertEquals(5, updates.next().get());
            firstRead.complete(null);
            assertEquals(Long.MAX_VALUE, updates.next().get());
        }
    }

    @Test
    void keysCanChangeAndCloseEndsAnIdleWatch() throws Exception {
        try (MockNode node = new MockNode(WatchTest::currentValues)) {
            Watch watch = node.space().watch(List.of("a", "bad"));
            Iterator<Result<Long>> updates = watch.iterator();
            assertEquals(new Result<>("a", 0L, null), updates.next());
            assertEquals("invalid_argument", updates.next().error().kind());
            watch.remove(List.of("a"));
            watch.add(List.of("b"));
            assertEquals(new Result<>("b", 0L, null), updates.next());
            assertEquals(List.of("b"), node.requests.getLast().keys());
            assertTrue(watch.poll(Duration.ofMillis(1)).isEmpty());
            CompletableFuture<Void> ended = watch.listen(_ -> {});
            watch.close();
            assertNull(ended.join());
        }
    }

    @Test
    void keysAboveTheBodyLimitTakeSeveralStreams() throws Exception {
        try (MockNode node = new MockNode(WatchTest::currentValues)) {
            Set<String> keys = new HashSet<>(IntStream.range(0, 3000).mapToObj(i -> "k".repeat(100) + i).toList());
            Iterator<Result<Long>> updates = node.space().watch(keys).iterator();
            while (!keys.isEmpty()) {
                assertTrue(keys.remove(updates.next().key()));
            }
            assertEquals(2, node.requests.size());
        }
    }

    @Test
    void aWatchThatKeepsFailingLogsAWarning() throws Exception {
        CompletableFuture<String> warning = new CompletableFuture<>();
        Logger logger = Logger.getLogger(SeqsvrClient.class.getName());
        logger.setFilter(record -> !warning.complete(record.getMessage()));
        try (MockNode node = new MockNode(request -> request.refuse(503, "not_ready"))) {
            node.space().watch(List.of("a"));
            assertTrue(warning.get().matches("a watch is still retrying: .*not_ready"));
        } finally {
            logger.setFilter(null);
        }
    }

    /** The scheduler has at most 256 carriers, so readers that held theirs could not all start. */
    @Test
    void waitingVirtualThreadsHoldNoCarrier() throws Exception {
        Watch watch = new FakeSeqsvrClient().space("conv").watch(List.of());
        List<Thread> readers = Stream.generate(() -> Thread.startVirtualThread(() -> watch.forEach(_ -> {}))).limit(300).toList();
        MockNode.until(() -> readers.stream().allMatch(reader -> reader.getState() == Thread.State.TIMED_WAITING));
        assertEquals(List.of(), watch.keys()); // this needs the monitor
        watch.close();
        for (Thread reader : readers) {
            reader.join();
        }
    }

    @Test
    void aRefusalEndsTheWatch() throws Exception {
        try (MockNode node = new MockNode(request -> request.refuse(401, "unauthorized"))) {
            Watch watch = node.space().watch(List.of("a"));
            assertEquals("unauthorized", assertThrows(RefusedException.class, () -> watch.iterator().next()).kind());
        }
    }

    @Test
    void aDroppedSpaceEndsItsCallsAndWatchedKeysWithoutARetry() throws Exception {
        String reason = "space \"conv\" was dropped";
        Map<String, Object> dropped = Map.of("status", 400, "kind", "invalid_argument", "detail", reason);
        String end = "event: problem\ndata: " + Json.write(Map.of("key", "a", "error", dropped)) + "\n\n";
        MockNode.Interceptor drops =
                request -> request.n() == 1 ? request.reply(200, end) : request.reply(400, Json.write(dropped));
        try (MockNode node = new MockNode(drops)) {
            Space conv = node.space();
            Result<Long> last = conv.watch(List.of("a")).iterator().next();
            Executable newWatch = () -> conv.watch(List.of("a")).iterator().next();
            for (Executable use : List.<Executable>of(last::get, () -> conv.alloc("a"), newWatch)) {
                RefusedException error = assertThrows(RefusedException.class, use);
                assertEquals(List.of("invalid_argument", reason, false),
                        List.of(error.kind(), error.getMessage(), error.mayHaveAllocated()));
            }
            assertEquals(3, node.requests.size());
        }
    }
}
