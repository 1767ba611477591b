package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests replies that only a faulty proxy or another server would send. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class RepliesTest {
    private static final String OK = "HTTP/1.1 200 OK\r\n";
    private static final String CHUNKED = OK + "Transfer-Encoding: chunked\r\n\r\n";

    @Test
    void aResultForAnotherKeyIsRetriedOnANewConnection() throws Exception {
        for (Object result : List.of(Map.of("key", "a", "first", 7, "count", 1, "prev", 6),
                Map.of("key", "a", "error", MockNode.problem(400, "invalid_argument")))) {
            String body = Json.write(Map.of("results", List.of(result)));
            try (MockNode node = new MockNode(request -> request.n() == 1 && request.reply(200, body))) {
                Allocation allocation = node.space().alloc("b");
                assertEquals(List.of("b", 1L), List.of(allocation.key(), allocation.first()));
                assertEquals(2, node.requests.stream().map(r -> r.exchange().getRemoteAddress()).distinct().count());
            }
        }
    }

    @Test
    void noPartOfAReplyMayBeEndless() throws Exception {
        String header = "X: y\r\n";
        Map<String, String> restOfStart = Map.of("HTTP/1.1 502 X\r\n\r\n", "x", CHUNKED + "fffffffff\r\n", "x",
                "", "HTTP/1.1 103 Hints\r\n\r\n", OK, header, CHUNKED + "0\r\n", header);
        for (String start : restOfStart.keySet()) {
            try (ServerSocket server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
                CompletableFuture.runAsync(() -> flood(server, start, restOfStart.get(start)), Threads.POOL);
                Cluster cluster = new Cluster(SeqsvrClient.builder().urls("http://127.0.0.1:" + server.getLocalPort()));
                var request = new Cluster.Request("GET", "/", () -> "", 30_000, () -> false, null, _ -> { });
                Failure failure = assertThrows(Failure.class, () -> cluster.send(cluster.current(), request));
                assertTrue(failure.getMessage().contains("the reply is too long"), failure.getMessage());
            }
        }
    }

    /** Sends twice the limit of a body, unless the client closes the connection. */
    private static void flood(ServerSocket server, String start, String rest) {
        byte[] piece = rest.repeat(65_536 / rest.length()).getBytes(StandardCharsets.US_ASCII);
        try (Socket socket = server.accept(); OutputStream out = socket.getOutputStream()) {
            out.write(start.getBytes(StandardCharsets.US_ASCII));
            for (int i = 0; i < 1024; i++) {
                out.write(piece);
            }
        } catch (IOException _) {
            // The client has given up.
        }
    }

    @Test
    void aStreamMayBeOfAnyLengthButNotItsLines() throws Exception {
        String event = "data: {\"key\":\"a\",\"current\":%d}\n\n";
        String first = (":" + "x".repeat(1000) + "\n").repeat(35_000) + event.formatted(1);
        String second = event.formatted(2);
        try (MockNode node = new MockNode(request -> request.stream(200, request.n() == 1 ? first : second))) {
            Watch watch = node.space(node.options().attemptTimeout(Duration.ofMinutes(2))).watch(List.of("a"));
            assertEquals(1, watch.iterator().next().value());
            OutputStream stream = node.requests.get(0).exchange().getResponseBody();
            stream.write(new byte[(1 << 20) + 2]);
            stream.flush();
            assertEquals(2, watch.iterator().next().value());
        }
    }

    @Test
    void aRequestNamesTheClientAndDeclinesCompression() throws Exception {
        try (MockNode node = new MockNode(_ -> false)) {
            node.space().alloc("a");
            assertEquals("seqsvr-java", node.requests.get(0).header("User-Agent"));
            assertEquals("identity", node.requests.get(0).header("Accept-Encoding"));
        }
    }
}
