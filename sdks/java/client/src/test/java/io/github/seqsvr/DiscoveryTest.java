package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tests what a client with routes does with its seeds, the discovered addresses and its connections. */
@Timeout(value = 30, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class DiscoveryTest {
    private static final int CHECK_EVERY = 50;

    private final List<AutoCloseable> resources = new ArrayList<>();
    private final List<String> logged = new CopyOnWriteArrayList<>();
    private final Logger logger = Logger.getLogger(SeqsvrClient.class.getName());

    /** A cluster of one Set, in which one mock answers at all addresses. */
    private final class MockCluster {
        final String id;
        /** What a watch reports. */
        final long current;
        final MockNode node = closing(new MockNode(this::handle));
        volatile List<String> addresses = List.of("127.0.0.1:" + node.port);
        volatile boolean congested;
        /** Runs for each check of the cluster ID, and returns false if the reply is to lack the ID. */
        volatile Predicate<MockNode.Request> showsId = _ -> true;

        MockCluster(String id, long current) throws IOException {
            this.id = id;
            this.current = current;
        }

        Relay relay() throws IOException {
            return closing(new Relay(node));
        }

        List<MockNode.Request> requests(String path, String host) {
            return node.requests.stream().filter(request -> request.exchange().getRequestURI().getPath().equals(path))
                    .filter(request -> request.header("Host").equals(host)).toList();
        }

        boolean wasCalledAt(String host) {
            return !requests("/v1/alloc", host).isEmpty();
        }

        private boolean handle(MockNode.Request request) throws IOException {
            var headers = request.exchange().getResponseHeaders();
            headers.set("Seqsvr-Cluster-Id", id);
            headers.set("Seqsvr-Routes", "1 s1 1");
            headers.set("Seqsvr-Congested", congested ? "1" : "0");
            String expected = request.header("Seqsvr-Cluster-Id");
            if (expected != null && !expected.equals(id)) {
                return request.refuse(421, "wrong_cluster");
            }
            return switch (request.exchange().getRequestURI().getPath()) {
                case "/v1/alloc" -> false;
                case "/v1/" -> {
                    if (!showsId.test(request)) {
                        headers.remove("Seqsvr-Cluster-Id");
                    }
                    request.exchange().sendResponseHeaders(404, -1);
                    yield true;
                }
                case "/v1/watch" -> request.stream(200, "data: {\"key\":\"a\",\"current\":" + current + "}\n\n");
                default -> request.reply(200, table());
            };
        }

        /** In the space uid, each node owns the keys of a block of 256. The space conv is exact. */
        private String table() {
            List<Object> ranges = List.of(Map.of("from", "0", "set", "s1"));
            List<Integer> owners = IntStream.range(0, addresses.size()).boxed().toList();
            return Json.write(Map.of("map_version", 1,
                    "sets", List.of(Map.of("name", "s1", "version", 1, "nodes", addresses, "owners", owners)),
                    "spaces", List.of(Map.of("name", "conv", "kind", "name", "exact", true, "ranges", ranges),
                            Map.of("name", "uid", "kind", "uid", "ranges", ranges))));
        }
    }

    DiscoveryTest() {
        logger.setFilter(line -> !logged.add(line.getLevel() + " " + line.getMessage()));
    }

    @AfterEach
    void closeAll() throws Exception {
        logger.setFilter(null);
        for (AutoCloseable resource : resources.reversed()) {
            resource.close();
        }
    }

    private <T extends AutoCloseable> T closing(T resource) {
        resources.add(resource);
        return resource;
    }

    /** Without a token, every HEAD request to a seed is a check. */
    private static SeqsvrClient.Builder options(Relay... seeds) {
        SeqsvrClient.Builder options = SeqsvrClient.builder().token("").attemptTimeout(Duration.ofSeconds(60))
                .urls(List.of(seeds).stream().map(seed -> "http://" + seed.address).toList());
        options.seedCheckMillis = CHECK_EVERY;
        return options;
    }

    private Space open(SeqsvrClient.Builder options) {
        return closing(options.build()).space("conv");
    }

    private static void callUntil(Space space, BooleanSupplier condition) throws InterruptedException {
        MockNode.until(() -> space.alloc("a") != null && condition.getAsBoolean());
    }

    private static void callUntilRefused(Space space) {
        assertEquals("wrong_cluster", assertThrows(RefusedException.class, () -> callUntil(space, () -> false)).kind());
    }

    private static void callFor(Space space, int millis) throws InterruptedException {
        long end = Threads.now() + millis;
        callUntil(space, () -> Threads.now() >= end);
    }

    private Space routed(MockCluster cluster, SeqsvrClient.Builder options) throws InterruptedException {
        Space space = open(options);
        callUntil(space, () -> cluster.addresses.stream().anyMatch(cluster::wasCalledAt));
        return space;
    }

    @Test
    void callsAndWatchesFailWhileASeedLeadsToAnotherCluster() throws Exception {
        MockCluster before = new MockCluster("before", 50);
        MockCluster after = new MockCluster("after", 3);
        Relay seed = before.relay();
        Space conv = routed(before, options(seed).token("t"));
        Watch watch = conv.watch(List.of("a"));
        assertEquals(50, watch.iterator().next().get());
        seed.target = after.node;
        callUntilRefused(conv);
        for (MockNode.Request request : before.node.requests) {
            if (request.exchange().getRequestURI().getPath().equals("/v1/watch")) {
                request.exchange().close();
            }
        }
        assertEquals("wrong_cluster", assertThrows(RefusedException.class, () -> watch.iterator().next()).kind());
        seed.target = before.node;
        MockNode.until(() -> conv.allocMany(List.of("a")).get(0).error() == null);
        assertTrue(after.requests("/v1/", seed.address).stream().allMatch(check -> check.header("Authorization") == null));
    }

    @Test
    void aSeedWhoseChecksKeepFailingCausesOneWarningForEachRunOfFailures() throws Exception {
        MockCluster cluster = new MockCluster("c", 1);
        Relay seed = cluster.relay();
        List<Integer> warnedBefore = new CopyOnWriteArrayList<>();
        cluster.showsId = check -> !check.header("Host").equals(seed.address)
                || warnedBefore.add(logged.size()) && List.of(3, 8).contains(warnedBefore.size());
        callUntil(open(options(seed)), () -> warnedBefore.size() >= 12);
        assertEquals(List.of(0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 2), List.copyOf(warnedBefore).subList(0, 12));
        assertTrue(logged.get(0).startsWith("WARNING 3 checks of the seed " + seed.address + " have failed in a row"));
        assertTrue(logged.get(0).endsWith("HTTP status 404 without a cluster ID"));
    }

    @Test
    void aClientThatCanUseNoDiscoveredAddressChecksItsSeedToo() throws Exception {
        MockCluster before = new MockCluster("before", 0);
        MockCluster after = new MockCluster("after", 0);
        before.addresses = new MockCluster("unrelated", 0).addresses;
        after.addresses = before.addresses;
        Relay seed = before.relay();
        Space conv = open(options(seed));
        callUntil(conv, () -> !logged.isEmpty());
        seed.target = after.node;
        callUntilRefused(conv);
    }

    @Test
    void theCheckLooksUpTheNameOfABalancerButNotOfANode(@TempDir Path dir) throws Exception {
        Path hosts = dir.resolve("hosts");
        String classes = Path.of(Cluster.class.getProtectionDomain().getCodeSource().getLocation().toURI()).toString();
        Process jvm = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-Djdk.net.hosts.file=" + hosts, "-Dsun.net.inetaddr.ttl=0",
                "-cp", classes + File.pathSeparator + System.getProperty("java.class.path"),
                DiscoveryTest.class.getName(), hosts.toString()).redirectErrorStream(true).start();
        resources.add(jvm::destroyForcibly);
        String output = new String(jvm.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, jvm.waitFor(), output);
    }

    /** Runs the test above, in a JVM that takes its names from the given file. */
    public static void main(String[] args) {
        try {
            new DiscoveryTest().moveNames(Path.of(args[0]));
            System.exit(0);
        } catch (Exception | AssertionError e) {
            e.printStackTrace();
            System.exit(1);
        }
    }

    private void moveNames(Path hosts) throws Exception {
        Files.writeString(hosts, "127.0.0.1 localhost node.test balancer.test\n");
        MockCluster cluster = new MockCluster("id", 0);
        String node = "node.test:" + cluster.node.port;
        String balancer = "balancer.test:" + cluster.node.port;
        cluster.addresses = List.of(node);
        Space conv = open(options().urls("http://" + node, "http://" + balancer).discovery(true));
        callUntil(conv, () -> cluster.requests("/v1/routes", node).size() + cluster.requests("/v1/routes", balancer).size() > 0);
        awaitChecks(conv, cluster, node);
        Files.writeString(hosts, "127.0.0.1 localhost\n");
        awaitChecks(conv, cluster, node);
        int checks = cluster.requests("/v1/", balancer).size();
        awaitChecks(conv, cluster, node);
        assertEquals(checks, cluster.requests("/v1/", balancer).size());
    }

    private static void awaitChecks(Space space, MockCluster cluster, String seed) throws InterruptedException {
        int before = cluster.requests("/v1/", seed).size();
        callUntil(space, () -> cluster.requests("/v1/", seed).size() >= before + 3);
    }

    @Test
    void aClientThatHasLearnedNoClusterIdAsksNoSeed() throws Exception {
        MockNode nameless = closing(new MockNode(_ -> false));
        callFor(open(options().urls(nameless.url)), 4 * CHECK_EVERY);
        assertTrue(nameless.requests.stream().allMatch(request -> request.exchange().getRequestMethod().equals("POST")));
    }

    @Test
    void aSeedThatLeadsToBothClustersHasNoVote() throws Exception {
        MockCluster before = new MockCluster("before", 0);
        MockCluster after = new MockCluster("after", 0);
        Relay seed = before.relay();
        Space conv = routed(before, options(seed));
        seed.straggler = before.node;
        seed.target = after.node;
        callUntil(conv, () -> !logged.isEmpty() || after.requests("/v1/", seed.address).size() >= 30);
        assertEquals(List.of(), logged);
    }

    @Test
    void onlyAMajorityOfTheSeedsFailsTheClient() throws Exception {
        MockCluster before = new MockCluster("before", 0);
        MockCluster after = new MockCluster("after", 0);
        Relay[] seeds = {before.relay(), before.relay(), before.relay()};
        Space conv = routed(before, options(seeds));
        seeds[1].target = after.node;
        callUntil(conv, () -> after.requests("/v1/", seeds[1].address).size() >= 30);
        assertEquals(List.of(), logged);
        seeds[2].target = after.node;
        callUntilRefused(conv);
    }

    @Test
    void idleAndCongestedClientsCheckNoSeed() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        Relay seed = cluster.relay();
        cluster.congested = true;
        Space conv = routed(cluster, options(seed));
        callFor(conv, 4 * CHECK_EVERY);
        cluster.congested = false;
        Thread.sleep(4 * CHECK_EVERY);
        assertEquals(List.of(), cluster.requests("/v1/", seed.address));
        long start = Threads.now();
        callUntil(conv, () -> cluster.requests("/v1/", seed.address).size() >= 3);
        assertTrue(Threads.now() - start >= 2 * CHECK_EVERY);
    }

    @Test
    void aClientWithAClusterIdOrWithoutDiscoveryAsksItsSeedToo() throws Exception {
        for (boolean configured : List.of(true, false)) {
            MockCluster before = new MockCluster("before", 0);
            Relay seed = before.relay();
            Space conv = open(configured ? options(seed).clusterId("before") : options(seed).discovery(false));
            awaitChecks(conv, before, seed.address);
            seed.target = new MockCluster("after", 0).node;
            callUntilRefused(conv);
        }
    }

    /** The host 127.1 stands for another machine: it is not among the loopback literals, but Java connects to it. */
    @Test
    void aTunnelIsLeftOnlyIfDiscoveryIsExplicit() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        Relay remote = cluster.relay();
        cluster.addresses = List.of(remote.address.replace("127.0.0.1", "127.1"));
        Relay tunnel = cluster.relay();
        Space conv = open(options().urls("http://" + tunnel.address.replace("127.0.0.1", "127.0.1")));
        callUntil(conv, () -> !logged.isEmpty() || remote.accepted.get() > 0);
        assertEquals(0, remote.accepted.get());
        assertTrue(logged.get(0).startsWith("INFO") && logged.get(0).contains("SEQ_DISCOVERY=on"));
        routed(cluster, options(tunnel).discovery(true));
        assertEquals(1, logged.size());
    }

    @Test
    void onlyLoopbackLiteralsAreKnownToStayOnTheMachine() {
        for (String host : List.of("localhost", "LOCALHOST", "127.0.0.1", "127.255.3.40", "0.0.0.0", "[::1]", "[0::0:1]")) {
            assertTrue(new Addresses(host).isLoopbackLiteral(), host);
        }
        for (String host : List.of("127.0.0.1.example", "127.0.0.256", "localhost.example", "10.0.0.1", "[::2]", "[x]")) {
            assertFalse(new Addresses(host).isLoopbackLiteral(), host);
        }
        assertTrue(new Cluster(options().urls("http://localhost:1,http://[::1]:1")).mayBeTunnelled());
        assertFalse(new Cluster(options().urls("http://localhost:1,http://192.0.2.1:1")).mayBeTunnelled());
        assertFalse(new Cluster(options().urls("https://localhost:1")).mayBeTunnelled());
    }

    @Test
    void aClientSaysOnceWhyItStaysWithItsSeeds() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        MockCluster foreign = new MockCluster("two", 0);
        Relay[] advertised = {foreign.relay(), foreign.relay()};
        cluster.addresses = List.of(advertised[0].address, advertised[1].address);
        Space conv = open(options(cluster.relay()));
        callUntil(conv, () -> advertised[1].accepted.get() >= 2);
        callFor(conv, 100);
        assertEquals(1, logged.size());
        assertTrue(logged.get(0).matches("INFO .*" + advertised[0].address + ": .*not belong.*SEQ_DISCOVERY=off"), logged.get(0));
    }

    @Test
    void oneUsableAddressIsNoReasonToLog() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        cluster.addresses = List.of(new MockCluster("two", 0).relay().address, cluster.relay().address);
        callFor(routed(cluster, options(cluster.relay())), 100);
        assertEquals(List.of(), logged);
    }

    @Test
    void aCallWaitsForOneDeadConnectionAtMost() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        List<Relay> nodes = List.of(cluster.relay(), cluster.relay(), cluster.relay());
        cluster.addresses = nodes.stream().map(node -> node.address).toList();
        Space uid = closing(options(cluster.relay()).attemptTimeout(Duration.ofMillis(500)).build()).space("uid");
        MockNode.until(() -> uid.allocMany(List.of("0", "256", "512")) != null
                && cluster.addresses.stream().allMatch(cluster::wasCalledAt));
        nodes.forEach(Relay::forgetConnections);
        uid.alloc("0");
        assertEquals(1, nodes.stream().mapToInt(node -> node.dropped.size()).sum());
    }

    @Test
    void aClientOfAnExactSpaceKeepsConnectionsToOneNode() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        List<Relay> all = List.of(cluster.relay(), cluster.relay(), cluster.relay(), cluster.relay());
        cluster.addresses = all.subList(1, 4).stream().map(node -> node.address).toList();
        routed(cluster, options(all.get(0)));
        MockNode.until(() -> all.stream().allMatch(relay -> relay.accepted.get() > 0)
                && all.stream().filter(relay -> !relay.open.isEmpty()).count() == 1);
    }

    @Test
    void aCallThatWasQueuedBeforeTheRoutesLeavesNoConnectionToTheSeed() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        Relay seed = cluster.relay();
        CompletableFuture<String> token = new CompletableFuture<>();
        CountDownLatch held = new CountDownLatch(1);
        Space conv = open(options(seed).tokenSupplier(() -> {
            boolean isFirst = held.getCount() == 1;
            held.countDown();
            return isFirst ? token.join() : "t";
        }));
        CompletableFuture<Allocation> early = conv.async().alloc("early");
        held.await();
        callUntil(conv, () -> cluster.wasCalledAt(cluster.addresses.get(0)));
        token.complete("t");
        early.join();
        MockNode.until(seed.open::isEmpty);
    }

    @Test
    void anUnusedConnectionIsClosedWhileOthersAreBusy() throws Exception {
        MockCluster cluster = new MockCluster("one", 0);
        List<Relay> nodes = List.of(cluster.relay(), cluster.relay());
        cluster.addresses = nodes.stream().map(node -> node.address).toList();
        SeqsvrClient.Builder options = options(cluster.relay());
        options.maxIdleMillis = 300;
        Space uid = closing(options.build()).space("uid");
        MockNode.until(() -> uid.allocMany(List.of("0", "256")) != null
                && cluster.addresses.stream().allMatch(cluster::wasCalledAt));
        MockNode.until(() -> uid.alloc("0") != null && nodes.get(1).open.isEmpty());
        MockNode.until(() -> nodes.get(0).open.isEmpty());
    }
}
