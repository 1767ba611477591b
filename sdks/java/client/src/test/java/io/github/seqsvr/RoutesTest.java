package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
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
        RouteTable<String> routes = new RouteTable<>(spaces, sets, (set, owner) -> set + " " + owner);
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
        Map<String, Cluster.Node> stale = cluster.discover(List.of("127.0.0.1:2", "127.0.0.1:3", "127.0.0.1:4"));
        stale.values().forEach(node -> node.reachable = true);
        Choice choice = new Choice(cluster);
        choice.setNodes(List.copyOf(stale.values()));
        for (long now : List.of(0L, 2000L)) {
            assertFalse(choice.pick(now, false).seed);
            choice.avoid(now, choice.pick(now, false), Failure.silence(700, true));
        }
        assertEquals(cluster.current(), choice.pick(4000, false));
    }

    private Pass call(SeqsvrClient client, String name, String... keys) {
        Pass pass = new Pass(client, Operation.ALLOC, "uid", List.of(keys), 60_000, admitted -> started.add(name));
        pass.enter();
        return pass;
    }

    @Test
    void aCallThatSpansSetsWaitsWholeAndOnlyLaterWritesOfItsKeysWaitForIt() throws InterruptedException {
        try (SeqsvrClient client = new FakeSeqsvrClient()) {
            client.backend.router().install(spaces, sets, null, Map.of());
            SetState state = client.backend.router().lookup("uid", "1").state();
            // These tickets fill the window. They are dated in the future, so they never count as stuck.
            Gate gate = state.gateOf(Operation.ALLOC);
            List<Gate.Ticket> tickets = Stream.generate(() -> new Gate.Ticket(512, 0, 0, null)).limit(2).toList();
            tickets.forEach(ticket -> gate.take(Threads.now() + 60_000, ticket));
            call(client, "wide", "1", "2001");
            Pass cancelled = call(client, "cancelled", "2001");
            call(client, "later", "2001");
            call(client, "unrelated", "2002");
            cancelled.leave();
            state.down = true;
            call(client, "beside a down Set", "3", "2003");
            tickets.forEach(ticket -> state.leave(gate, ticket));
            MockNode.until(() -> !client.order.blocks("uid", List.of("1", "2001")));
            assertEquals(List.of("unrelated", "beside a down Set", "wide", "later"), started);
        }
    }
}
