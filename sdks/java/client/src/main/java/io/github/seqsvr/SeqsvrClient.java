package io.github.seqsvr;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/**
 * A client of one cluster. It is thread-safe: share it within a process, so that concurrent calls
 * share requests. It connects on first use, and its threads do not keep the JVM alive.
 */
public class SeqsvrClient implements AutoCloseable {
    static final System.Logger LOG = System.getLogger(SeqsvrClient.class.getName());

    final Backend backend;
    final Deliveries deliveries;
    final Consumer<CallEvent> onCall;
    final Order order = new Order();
    final Executor callbacks = new Threads.Callbacks();
    final Set<Call<?>> calls = ConcurrentHashMap.newKeySet();
    final Set<Watch> watches = ConcurrentHashMap.newKeySet();
    volatile boolean closed;
    private final int timeoutMillis;

    SeqsvrClient(Builder options, Backend backend, Deliveries deliveries) {
        this.backend = backend;
        this.deliveries = deliveries;
        onCall = options.onCall;
        timeoutMillis = options.timeoutMillis;
    }

    /** Returns a client configured by the environment variables that {@link Builder} names. */
    public static SeqsvrClient create() {
        return builder().build();
    }

    public static Builder builder() {
        return new Builder();
    }

    /** Returns the keys of a space, such as conv or uid. */
    public Space space(String name) {
        return new Space(new AsyncSpace(this, Check.text("the space name", name), timeoutMillis));
    }

    /** Generates one globally unique ID. */
    public String newId(IdKind kind) {
        return newIds(kind, IdOptions.count(1)).getFirst();
    }

    /** Generates globally unique IDs. */
    public List<String> newIds(IdKind kind, IdOptions options) {
        return newIdsCall(kind, options).await();
    }

    public CompletableFuture<List<String>> newIdsAsync(IdKind kind, IdOptions options) {
        return newIdsCall(kind, options).future();
    }

    /** Validates an ID and decodes its fields. */
    public ParsedId parseId(IdKind kind, String id) {
        return parseIdCall(kind, id).await();
    }

    public CompletableFuture<ParsedId> parseIdAsync(IdKind kind, String id) {
        return parseIdCall(kind, id).future();
    }

    /**
     * Throws unless the cluster accepts the client's credentials and a node is ready to serve. It needs no
     * permission for any key. Each of the two steps may take the timeout.
     */
    public void ping(Duration timeout) {
        int millis = Check.millis("timeout", timeout);
        // Every user may parse an ID.
        new Call<>(this, Operation.PARSE_ID, "", List.of(""), millis, _ -> new Entry.Arguments("segment/1", Map.of())).await();
        new Call<>(this, Operation.READY, "", List.of(""), millis, _ -> new Entry.Arguments("", Map.of())).await();
    }

    /** Closes the connections. Unfinished calls fail with the kind closed, and watches end. */
    @Override
    public void close() {
        closed = true;
        calls.forEach(call -> call.abandon("closed", "the client is closed"));
        watches.forEach(Watch::close);
        backend.close();
    }

    void submit(Call<?> call, Permit permit) {
        calls.add(call); // before the check, so that a concurrent close cannot miss the call
        if (closed) {
            call.abandon("closed", "the client is closed");
        } else {
            permit.enter();
        }
    }

    private Call<List<String>> newIdsCall(IdKind kind, IdOptions options) {
        return new Call<>(this, Operation.NEW_IDS, "", List.of(""), timeoutMillis,
                _ -> new Entry.Arguments(kind.text(), options.fields));
    }

    private Call<ParsedId> parseIdCall(IdKind kind, String id) {
        return new Call<>(this, Operation.PARSE_ID, "", List.of(""), timeoutMillis, _ -> {
            String segment = URLEncoder.encode(Check.text("the ID", id), StandardCharsets.UTF_8);
            return new Entry.Arguments(kind.text() + "/" + segment.replace("+", "%20").replace(".", "%2E"), Map.of());
        });
    }

    /** The options of a client. Those that are not set come from the environment. */
    public static final class Builder {
        List<String> urls = env("SEQ_URLS") == null ? null : List.of(env("SEQ_URLS").split(","));
        String token = env("SEQ_TOKEN");
        Supplier<String> tokenSupplier;
        Path caFile = envPath("SEQ_CA");
        Path certFile = envPath("SEQ_CERT");
        Path keyFile = envPath("SEQ_KEY");
        SSLContext sslContext;
        String clusterId = env("SEQ_CLUSTER_ID");
        String discovery = env("SEQ_DISCOVERY");
        int timeoutMillis = Permit.DEFAULT_TIMEOUT_MILLIS;
        int attemptTimeoutMillis = 700;
        Consumer<CallEvent> onCall;
        // Only tests change these two.
        int seedCheckMillis = SeedCheck.EVERY_MILLIS;
        int maxIdleMillis = Pool.MAX_IDLE_MILLIS;

        Builder() {}

        /**
         * Sets the HTTP addresses of several nodes. One string may hold several, separated by commas.
         * The default is SEQ_URLS, or else, without TLS settings, http://localhost:7180.
         */
        public Builder urls(List<String> urls) {
            this.urls = urls.stream().flatMap(text -> List.of(text.split(",")).stream()).map(String::strip).toList();
            return this;
        }

        public Builder urls(String... urls) {
            return urls(List.of(urls));
        }

        /** Sets the token. The default is SEQ_TOKEN. */
        public Builder token(String token) {
            this.token = token;
            tokenSupplier = null;
            return this;
        }

        /** Sets a function that is asked for the token before each request. It should not block. */
        public Builder tokenSupplier(Supplier<String> tokenSupplier) {
            this.tokenSupplier = tokenSupplier;
            token = null;
            return this;
        }

        /** Sets a PEM file of trusted certificate authorities, which is reread when it changes. The default is SEQ_CA. */
        public Builder caFile(Path caFile) {
            this.caFile = caFile;
            return this;
        }

        /** Sets the PEM files of a client certificate, which are reread too. The defaults are SEQ_CERT and SEQ_KEY. */
        public Builder clientCertificate(Path certFile, Path keyFile) {
            this.certFile = certFile;
            this.keyFile = keyFile;
            return this;
        }

        /** Uses this context, as from a key store, instead of any PEM files. */
        public Builder sslContext(SSLContext sslContext) {
            this.sslContext = sslContext;
            return this;
        }

        /** Uses only the cluster with this ID. The default is SEQ_CLUSTER_ID, or else the first cluster that answers. */
        public Builder clusterId(String clusterId) {
            this.clusterId = clusterId;
            return this;
        }

        /**
         * Sets whether to learn the other nodes, and call them directly. The default is SEQ_DISCOVERY. If neither is
         * set, discovery is on, but it stays on this machine if all URLs are on loopback without TLS, as those of a tunnel are.
         */
        public Builder discovery(boolean discovery) {
            this.discovery = discovery ? "on" : "off";
            return this;
        }

        /** Sets how long a call may take, including retries. The default is 10 s. */
        public Builder timeout(Duration timeout) {
            timeoutMillis = Check.millis("timeout", timeout);
            return this;
        }

        /** Sets the least silence before another node is tried too. It grows with slow replies. The default is 700 ms. */
        public Builder attemptTimeout(Duration attemptTimeout) {
            attemptTimeoutMillis = Check.millis("attemptTimeout", attemptTimeout);
            return this;
        }

        /** Sets a hook that runs after each call, on the caller's thread if the call blocks. Its exceptions are logged. */
        public Builder onCall(Consumer<CallEvent> onCall) {
            this.onCall = onCall;
            return this;
        }

        /** Checks the options and reads the TLS files. It throws a RefusedException if any is invalid. */
        public SeqsvrClient build() {
            Deliveries deliveries = new Deliveries();
            return new SeqsvrClient(this, new Dispatcher(new Cluster(this), deliveries), deliveries);
        }

        private static String env(String name) {
            String value = System.getenv(name);
            return value == null || value.isBlank() ? null : value.strip();
        }

        private static Path envPath(String name) {
            return env(name) == null ? null : Path.of(env(name));
        }
    }
}
