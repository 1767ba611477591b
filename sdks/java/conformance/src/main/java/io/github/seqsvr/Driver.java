package io.github.seqsvr;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Lets the suite in sdks/conformance drive the library, with one JSON object per line. It shares the
 * library's package for the JSON codec and the threads, and makes its calls through the public API.
 */
final class Driver {
    private final Map<String, SeqsvrClient> clients = new HashMap<>();
    private final Map<String, Watch> watches = new HashMap<>();
    private final Map<String, AtomicInteger> hookCalls = new ConcurrentHashMap<>();
    private final boolean blocking;

    private Driver(boolean blocking) {
        this.blocking = blocking;
    }

    /** With the argument "blocking", each call uses the blocking API on its own thread. */
    public static void main(String[] args) throws IOException {
        Driver driver = new Driver(List.of(args).contains("blocking"));
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            Json command = Json.parse(line);
            CompletableFuture.completedFuture(command).thenCompose(driver::run).whenComplete((value, error) -> print(
                    Map.of("id", command.number("id"), error == null ? "ok" : "error", error == null ? value : describe(error))));
        }
    }

    private CompletableFuture<?> run(Json c) {
        return switch (c.text("op")) {
            case "open" -> now(() -> clients.put(c.text("client"), open(c)));
            case "close" -> now(client(c)::close);
            case "calls" -> CompletableFuture.completedFuture(hookCalls.get(c.text("client")).get());
            case "new_ids" -> {
                SeqsvrClient client = client(c);
                IdOptions options = idOptions(c);
                yield call(c, () -> client.newIds(kind(c), options), () -> client.newIdsAsync(kind(c), options));
            }
            case "parse_id" -> {
                SeqsvrClient client = client(c);
                yield call(c, () -> client.parseId(kind(c), c.text("value")), () -> client.parseIdAsync(kind(c), c.text("value")))
                        .thenApply(Driver::parsedId);
            }
            case "watch_add" -> now(() -> watches.get(c.text("watch")).add(keys(c)));
            case "watch_remove" -> now(() -> watches.get(c.text("watch")).remove(keys(c)));
            case "watch_close" -> now(watches.get(c.text("watch"))::close);
            case "bench_redis" -> CompletableFuture.supplyAsync(() -> RedisBench.run(c), Threads.POOL);
            default -> run(c, space(c));
        };
    }

    private CompletableFuture<?> run(Json c, Space space) {
        AsyncSpace async = space.async();
        String key = text(c, "key");
        String id = text(c, "request_id");
        int n = count(c);
        return switch (c.text("op")) {
            case "alloc" -> call(c, () -> space.alloc(key, n, id), () -> async.alloc(key, n, id))
                    .thenApply(Driver::allocation);
            case "alloc_many" -> call(c, () -> space.allocMany(keys(c), n, id), () -> async.allocMany(keys(c), n, id))
                    .thenApply(results -> each(results, Driver::allocation));
            case "current" -> call(c, () -> space.current(key), () -> async.current(key)).thenApply(String::valueOf);
            case "current_many" -> call(c, () -> space.currentMany(keys(c)), () -> async.currentMany(keys(c)))
                    .thenApply(results -> each(results, String::valueOf));
            case "diff" -> call(c, () -> space.diff(key, number(c, "last")), () -> async.diff(key, number(c, "last")))
                    .thenApply(Driver::difference);
            case "gaps" -> call(c, () -> space.gaps(key), () -> async.gaps(key))
                    .thenApply(gaps -> gaps.stream().map(Driver::gap).toList());
            case "advance" -> {
                long to = number(c, "to");
                CompletableFuture<Advanced> advanced = c.flag("if_none")
                        ? call(c, () -> space.advanceIfNone(key, to), () -> async.advanceIfNone(key, to))
                        : call(c, () -> space.advance(key, to), () -> async.advance(key, to));
                yield advanced.thenApply(
                        a -> Map.of("before", "" + a.before(), "current", "" + a.current(), "raised", a.raised()));
            }
            case "watch" -> now(() -> watch(c.text("watch"), space.watch(keys(c))));
            case "bench" -> CompletableFuture.supplyAsync(
                    () -> blocking ? new Bench(c).blocking(name -> () -> space.alloc(name)) : new Bench(c).async(async::alloc),
                    Threads.POOL);
            default -> throw new IllegalArgumentException("unknown operation " + c.text("op"));
        };
    }

    private SeqsvrClient open(Json c) {
        AtomicInteger calls = new AtomicInteger();
        hookCalls.put(c.text("client"), calls);
        if (c.has("fake")) {
            return new FakeSeqsvrClient(_ -> calls.incrementAndGet());
        }
        SeqsvrClient.Builder builder = SeqsvrClient.builder()
                .token(text(c, "token"))
                .caFile(path(c, "ca"))
                .clientCertificate(path(c, "cert"), path(c, "key"))
                .clusterId(text(c, "cluster_id"));
        if (c.has("urls")) {
            builder.urls(c.list("urls", String.class));
        }
        if (c.has("discovery")) {
            builder.discovery(c.flag("discovery"));
        }
        if (!c.has("no_hook")) {
            builder.onCall(_ -> calls.incrementAndGet());
        }
        if (c.has("timeout_ms")) {
            builder.timeout(Duration.ofMillis(c.number("timeout_ms")));
        }
        if (c.has("attempt_timeout_ms")) {
            builder.attemptTimeout(Duration.ofMillis(c.number("attempt_timeout_ms")));
        }
        return builder.build();
    }

    private void watch(String name, Watch watch) {
        watches.put(name, watch);
        watch.listen(update -> print(update.isOk()
                ? Map.of("watch", name, "key", update.key(), "current", update.value().toString())
                : Map.of("watch", name, "key", update.key(), "error", describe(update.error()))))
                .exceptionally(error -> {
                    print(Map.of("watch", name, "error", describe(error)));
                    return null;
                });
    }

    private <T> CompletableFuture<T> call(Json c, Supplier<T> wait, Supplier<CompletableFuture<T>> start) {
        if (!c.has("cancel_after_ms")) {
            return blocking ? CompletableFuture.supplyAsync(wait, Threads.POOL) : start.get();
        }
        CompletableFuture<T> future = start.get();
        Threads.after(c.number("cancel_after_ms"), () -> Threads.POOL.execute(() -> future.cancel(true)));
        return future;
    }

    private SeqsvrClient client(Json c) {
        return clients.get(c.text("client"));
    }

    private Space space(Json c) {
        Space space = client(c).space(c.text("space"));
        return c.has("timeout_ms") ? space.withTimeout(Duration.ofMillis(c.number("timeout_ms"))) : space;
    }

    private static CompletableFuture<?> now(Runnable action) {
        action.run();
        return CompletableFuture.completedFuture(Map.of());
    }

    private static String text(Json c, String name) {
        return c.has(name) ? c.text(name) : null;
    }

    private static Path path(Json c, String name) {
        return c.has(name) && !c.text(name).isEmpty() ? Path.of(c.text(name)) : null;
    }

    private static long number(Json c, String name) {
        return Long.parseLong(c.text(name));
    }

    private static int count(Json c) {
        return c.has("count") ? Math.toIntExact(c.number("count")) : 1;
    }

    private static List<String> keys(Json c) {
        return c.list("keys", String.class);
    }

    private static IdKind kind(Json c) {
        return IdKind.valueOf(c.text("kind").toUpperCase(Locale.ROOT));
    }

    private static IdOptions idOptions(Json c) {
        IdOptions options = IdOptions.count(count(c));
        options = c.has("name") ? options.name(c.text("name")) : options;
        return c.has("conversation") ? options.conversation(c.text("conversation")) : options;
    }

    private static Object parsedId(ParsedId parsed) {
        Map<String, Object> fields = new HashMap<>(Map.of("kind", parsed.kind().text(), "id", parsed.id()));
        fields.put("time", parsed.time() == null ? null : parsed.time().toString());
        fields.put("worker", parsed.worker());
        fields.put("node", parsed.node());
        fields.put("sequence", parsed.sequence());
        fields.put("conversation", parsed.conversation());
        return fields;
    }

    private static Object allocation(Allocation a) {
        Map<String, Object> fields = new HashMap<>(
                Map.of("first", "" + a.first(), "count", a.count(), "prev", "" + a.prev(), "replayed", a.replayed()));
        fields.put("gap", a.gap().map(Driver::gap).orElse(null));
        return fields;
    }

    private static Object difference(Difference d) {
        Map<String, Object> fields =
                new HashMap<>(Map.of("current", "" + d.current(), "missing", "" + d.missing(), "ahead", "" + d.ahead()));
        fields.put("in_gaps", d.inGaps().isPresent() ? "" + d.inGaps().getAsLong() : null);
        return fields;
    }

    private static Object gap(Gap gap) {
        return Map.of("from", "" + gap.from(), "to", "" + gap.to());
    }

    private static <T> Object each(List<Result<T>> results, Function<T, Object> encode) {
        return results.stream()
                .map(r -> r.isOk() ? Map.of("ok", encode.apply(r.value())) : Map.of("error", describe(r.error())))
                .toList();
    }

    private static Object describe(Throwable thrown) {
        Throwable error = thrown instanceof CompletionException ? thrown.getCause() : thrown;
        if (error instanceof SeqsvrException e) {
            return Map.of("kind", e.kind(), "message", e.getMessage(), "may_have_allocated", e.mayHaveAllocated());
        }
        if (error instanceof CancellationException) {
            return Map.of("kind", "cancelled", "message", error.toString(), "may_have_allocated", true);
        }
        // Java's types cannot express such an argument: an unknown kind of ID, or a number that is too large.
        boolean untyped = error instanceof IllegalArgumentException || error instanceof ArithmeticException;
        return Map.of("kind", untyped ? "invalid_argument" : "driver", "message", error.toString(), "may_have_allocated", false);
    }

    private static void print(Map<String, Object> line) {
        System.out.writeBytes((Json.write(line) + "\n").getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }
}
