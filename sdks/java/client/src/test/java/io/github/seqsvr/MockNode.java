package io.github.seqsvr;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;

/** A node that allocates, and refuses the key "bad". */
final class MockNode implements AutoCloseable {
    static {
        System.setProperty("sun.net.httpserver.nodelay", "true");
    }

    /** A request, which is the n-th that the node has received. */
    record Request(int n, HttpExchange exchange, String text) {
        Json body() {
            return Json.parse(text);
        }

        List<String> keys() {
            return body().list("keys", String.class);
        }

        String header(String name) {
            return exchange.getRequestHeaders().getFirst(name);
        }

        boolean reply(int status, String body) throws IOException {
            if (exchange.getRequestMethod().equals("HEAD")) {
                exchange.sendResponseHeaders(status, -1);
            } else {
                stream(status, body);
            }
            exchange.close();
            return true;
        }

        boolean refuse(int status, String kind) throws IOException {
            return reply(status, Json.write(problem(status, kind)));
        }

        boolean stream(int status, String body) throws IOException {
            exchange.sendResponseHeaders(status, 0);
            exchange.getResponseBody().write(body.getBytes(StandardCharsets.UTF_8));
            exchange.getResponseBody().flush();
            return true;
        }
    }

    /** Sees each request first, and returns true if it has dealt with it. */
    interface Interceptor {
        boolean handle(Request request) throws IOException;
    }

    final List<Request> requests = new CopyOnWriteArrayList<>();
    final int port;
    final String url;
    private final Map<String, Long> counters = new HashMap<>();
    private final List<SeqsvrClient> clients = new ArrayList<>();
    private final HttpServer server;

    MockNode(Interceptor interceptor) throws IOException {
        server = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
        server.setExecutor(Threads.POOL);
        server.createContext("/", exchange -> {
            Request request = record(exchange, new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8));
            if (!interceptor.handle(request)) {
                request.reply(200, allocate(request));
            }
        });
        server.start();
        port = server.getAddress().getPort();
        url = "http://127.0.0.1:" + port;
    }

    static Map<String, Object> problem(int status, String kind) {
        return Map.of("status", status, "kind", kind, "detail", kind, "may_have_allocated", status == 504);
    }

    static void until(BooleanSupplier condition) throws InterruptedException {
        while (!condition.getAsBoolean()) {
            Thread.sleep(2);
        }
    }

    /** The long time for attempts keeps a slow machine from causing retries. */
    SeqsvrClient.Builder options() {
        return SeqsvrClient.builder().urls(url).attemptTimeout(Duration.ofSeconds(10));
    }

    /** Returns a space of a client that is closed with the node. */
    Space space(SeqsvrClient.Builder options) {
        SeqsvrClient client = options.build();
        clients.add(client);
        return client.space("conv");
    }

    Space space() {
        return space(options());
    }

    @Override
    public void close() {
        clients.forEach(SeqsvrClient::close);
        server.stop(0);
    }

    private synchronized Request record(HttpExchange exchange, String text) {
        Request request = new Request(requests.size() + 1, exchange, text);
        requests.add(request);
        return request;
    }

    private synchronized String allocate(Request request) {
        Json body = request.body();
        List<Long> counts = body.has("counts") ? body.list("counts", Long.class) : null;
        List<Object> results = new ArrayList<>();
        for (String key : request.keys()) {
            long count = counts == null ? body.number("n") : counts.get(results.size());
            long prev = counters.merge(key, count, Long::sum) - count;
            results.add(key.equals("bad")
                    ? Map.of("key", key, "error", problem(400, "invalid_argument"))
                    : Map.of("key", key, "first", prev + 1, "count", count, "prev", prev));
        }
        return Json.write(Map.of("results", results));
    }
}
