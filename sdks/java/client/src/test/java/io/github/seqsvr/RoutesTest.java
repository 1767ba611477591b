package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class RoutesTest {
    private final Json vectors = Json.parse(Files.readString(Path.of("../../conformance/routes.json")));
    private final List<Json> spaces = vectors.object("table").list("spaces", Json.class);
    private final List<Json> sets = vectors.object("table").list("sets", Json.class);
    private final List<String> started = new CopyOnWriteArrayList<>();

    RoutesTest() throws IOException {}

    @Test
    void lookupsMatchTheSharedVectors() {
        RouteTable<String> routes = new RouteTable<>(spaces, sets, (set, owner, _) -> set + " " + owner);
        for (Json want : vectors.list("keys", Json.class)) {
            String key = want.text("key");
            Json space = spaces.stream().filter(s -> s.text("name").equals(want.text("space"))).findAny().orElseThrow();
            Long position = RouteTable.positionOf(space, key);
            assertEquals(want.text("position"), position == null ? "" : Long.toUnsignedString(position), key);
            String route = Objects.requireNonNullElse(routes.lookup(want.text("space"), key), " ");
            assertEquals(want.text("set") + " " + want.text("owner"), route, key);
        }
    }

    @Test
    void aSeedIsAskedBeforeAllStaleAddressesOfASetHaveFailed() {
        Cluster cluster = new Cluster(SeqsvrClient.builder().urls("http://127.0.0.1:1"));
        Map<String, Cluster.Node> stale = cluster.discover(List.of("127.0.0.1:2", "127.0.0.1:3", "127.0.0.1:4"), false);
        stale.values().forEach(node -> node.reachable = true);
        Choice choice = new Choice(cluster);
        choice.setNodes(List.copyOf(stale.values()));
        for (long now : List.of(0L, 2000L)) {
            assertFalse(choice.pick(now, false).seed);
            choice.avoid(now, choice.pick(now, false), Failure.silence(700, true));
        }
        assertEquals(cluster.current(), choice.pick(4000, false));
    }

    @Test
    void readsAndExactSpacesHaveTheirOwnWindows() {
        Json space = Json.parse("""
                {"name": "x", "kind": "uid", "exact": true, "ranges": [{"from": "0", "set": "%s"}]}"""
                .formatted(sets.get(0).text("name")));
        Router router = new Router();
        router.install(List.of(space), sets, null, Map.of());
        Router.Route route = router.lookup("x", "1");
        assertNotSame(route.state().ordinary, route.windowOf(Operation.ALLOC));
        assertNotSame(route.windowOf(Operation.CURRENT), route.windowOf(Operation.ALLOC));
    }

    private Permit call(SeqsvrClient client, String name, String... keys) {
        Permit permit =
                new Permit(client, Operation.ALLOC, "uid", List.of(keys), 60_000, _ -> started.add(name));
        permit.enter();
        return permit;
    }

    @Test
    void aCallThatSpansSetsWaitsWholeAndOnlyLaterWritesOfItsKeysWaitForIt() throws InterruptedException {
        try (SeqsvrClient client = new FakeSeqsvrClient()) {
            client.backend.router().install(spaces, sets, null, Map.of());
            Window window = client.backend.router().lookup("uid", "1").windowOf(Operation.ALLOC);
            Gate.Ticket ticket = OverloadTest.fill(window, 8);
            call(client, "wide", "1", "2001");
            Permit cancelled = call(client, "cancelled", "2001");
            call(client, "later", "2001");
            call(client, "unrelated", "2002");
            cancelled.leave();
            call(client, "large", Collections.nCopies(129, "2001").toArray(String[]::new));
            window.release(ticket, 8);
            MockNode.until(() -> !client.order.blocks("uid", List.of("1", "2001")));
            assertEquals(List.of("unrelated", "wide", "later", "large"), started);
        }
    }
}
