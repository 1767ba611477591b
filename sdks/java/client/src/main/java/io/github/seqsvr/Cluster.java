package io.github.seqsvr;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.net.URISyntaxException;
import java.net.URL;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.Deque;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Knows the nodes, and sends them requests with the client's credentials and the cluster ID. */
final class Cluster {
    /** Nodes accept bodies of 256 KiB. The rest is left for the fields that the keys have in common. */
    static final int MAX_KEY_LIST_BYTES = 200_000;

    static final class Node {
        final URL url;
        final int port;
        /** HOST:PORT, even if the URL leaves out the port. */
        final String name;
        /** Whether the node has served a request since the client last moved to it from another node. */
        volatile boolean proven;
        /** False from a node's discovery or silence until it passes a check. */
        volatile boolean reachable;
        // These five fields belong to Discovery.
        boolean everReached;
        boolean checking;
        long checkedAt = Threads.NEVER;
        int failedChecks;
        String checkError;
        /** Whether the application has configured the URL. */
        final boolean seed;
        /** Whether the latest routes list the URL as the address of a node. */
        private volatile boolean advertised;
        /** It belongs to the Pool. */
        final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
        private final String prefix;
        private final Addresses addresses;
        private long avoidUntil = Long.MIN_VALUE;
        /** Whether the node's latest answer shows that it cannot check the cluster ID. */
        private boolean unchecked;
        /** Whether the peer, such as a simple proxy, has closed a connection after its first reply. */
        private volatile boolean closesConnections;

        Node(URL url, boolean seed) {
            this.seed = seed;
            reachable = seed;
            everReached = seed;
            this.url = url;
            port = url.getPort() < 0 ? url.getDefaultPort() : url.getPort();
            name = url.getHost() + ":" + port;
            prefix = url.getPath().replaceAll("/+$", "");
            addresses = new Addresses(url.getHost());
        }
    }

    /** No caller awaits a fetch of routes or a check. A check also closes a connection that it has opened. */
    enum Purpose { CALL, FETCH, CHECK }

    /**
     * One HTTP request.
     *
     * @param body makes the body, or returns null if the request is no longer wanted. It runs only when the
     *     connection is ready, so that a call which ends earlier is certain to have allocated nothing.
     * @param timeoutMillis the longest silence
     * @param keepWaiting runs whenever the timeout passes, also in a handshake, and can grant as much time again
     * @param stream takes a successful reply as it arrives, or null
     * @param onConnection gets the connection before it is used, so that another thread can close it
     */
    record Request(String method, String path, Supplier<String> body, int timeoutMillis, BooleanSupplier keepWaiting,
            OutputStream stream, Consumer<Connection> onConnection, Purpose purpose) {
        private static final int BACKGROUND_TIMEOUT_MILLIS = 2000;
        /** A node that has accepted the connection gets more time, because asking again would add to its load. */
        private static final int BACKGROUND_WAITS = 3;

        Request(String method, String path, Supplier<String> body, int timeoutMillis, BooleanSupplier keepWaiting,
                OutputStream stream, Consumer<Connection> onConnection) {
            this(method, path, body, timeoutMillis, keepWaiting, stream, onConnection, Purpose.CALL);
        }

        static Request background(Purpose purpose, String path) {
            AtomicInteger waits = new AtomicInteger();
            return new Request("GET", path, () -> "", BACKGROUND_TIMEOUT_MILLIS,
                    () -> waits.incrementAndGet() < BACKGROUND_WAITS, null, _ -> { }, purpose);
        }

        boolean isBackground() {
            return purpose != Purpose.CALL;
        }
    }

    final Router router = new Router();
    final List<Node> seeds = new ArrayList<>();
    /** Whether the application has configured the cluster ID. */
    private final boolean pinned;
    private final SeedCheck seedCheck;
    /** Null if discovery is off. */
    private final Discovery discovery;
    /** Whether the application has turned discovery on, and not just left it on. */
    private final boolean discoveryIsExplicit;
    private volatile List<Node> discovered = List.of();
    private final Pool pool;
    private final Map<String, Latency> latencies = new ConcurrentHashMap<>();
    private final Tls tls;
    private final Supplier<String> token;
    private final int attemptTimeoutMillis;
    // The monitor guards changes of these two fields, and each node's avoidUntil and unchecked.
    private volatile Node current;
    private volatile String clusterId;
    /** The ID of another cluster while most seeds lead to it, or else null. */
    private volatile String otherCluster;
    private volatile boolean closed;

    Cluster(SeqsvrClient.Builder options) {
        for (String url : options.urls == null ? defaultUrls(options) : options.urls) {
            if (!url.isBlank()) {
                seeds.add(new Node(parseUrl(url.strip(), seeds.size() + 1), true));
            }
        }
        if (seeds.isEmpty()) {
            throw Check.invalid("urls is empty: give the HTTP address of at least one node");
        }
        if (hasTls(options) && seeds.stream().anyMatch(seed -> seed.url.getProtocol().equals("http"))) {
            throw Check.invalid(
                    "TLS is configured, but a URL has http://, which would send the token in clear text: use https://");
        }
        current = seeds.get(ThreadLocalRandom.current().nextInt(seeds.size()));
        String fixedToken = headerText("the token", options.token);
        token = options.tokenSupplier == null ? () -> fixedToken : options.tokenSupplier;
        clusterId = headerText("the cluster ID", options.clusterId);
        pinned = !clusterId.isEmpty();
        attemptTimeoutMillis = options.attemptTimeoutMillis;
        tls = new Tls(options);
        if (options.discovery != null && !options.discovery.matches("on|off")) {
            throw Check.invalid("SEQ_DISCOVERY is " + options.discovery + ": want on or off");
        }
        boolean proxied = seeds.stream().anyMatch(seed -> !seed.prefix.isEmpty()); // only a proxy has a path
        pool = new Pool(options.maxIdleMillis);
        discoveryIsExplicit = "on".equals(options.discovery);
        seedCheck = new SeedCheck(this, options.seedCheckMillis);
        discovery = proxied || "off".equals(options.discovery) ? null : new Discovery(this);
    }

    /** Returns the node that gets all requests without a route until it fails. Any node serves any key. */
    Node current() {
        return current;
    }

    synchronized void returnTo(Node node) {
        current = node;
    }

    /**
     * The time for an attempt covers the recent replies on its topic. It also doubles with each further
     * round of failures after two, so that a cluster which has suddenly become slow still serves.
     */
    int attemptTimeout(int failures, String topic) {
        int rounds = failures / Math.max(3, seeds.size());
        int doubled = attemptTimeoutMillis << Math.clamp(rounds - 1, 0, 3);
        Latency latency = latencies.get(topic);
        long measured = latency == null ? 0 : latency.bound() + transitMillis();
        return (int) Math.min(Math.max(doubled, measured), 8L * attemptTimeoutMillis);
    }

    /** Returns the part of an attempt's time that is left for the network. */
    int transitMillis() {
        return attemptTimeoutMillis * 3 / 7;
    }

    void recordLatency(String topic, long millis) {
        latencies.computeIfAbsent(topic, _ -> new Latency(false)).record(millis);
    }

    static long backoff(int failures) {
        int most = Math.min(200, 5 << Math.min(failures, 6));
        return ThreadLocalRandom.current().nextInt(most / 2, most + 1);
    }

    boolean isClosed() {
        return closed;
    }

    /**
     * Tells whether the seeds may be the near ends of tunnels, which a direct connection would bypass with the token
     * in clear text. It may look up their names.
     */
    boolean mayBeTunnelled() {
        return !discoveryIsExplicit && seeds.stream().allMatch(seed -> seed.url.getProtocol().equals("http"))
                && seeds.stream().noneMatch(seed -> seed.addresses.isRemote());
    }

    /**
     * Replaces the discovered nodes, and returns the node at each usable address. They use TLS if any seed does.
     *
     * @param loopbackOnly whether to leave out the addresses that may be beyond this machine
     */
    Map<String, Node> discover(List<String> addresses, boolean loopbackOnly) {
        String scheme = seeds.stream().anyMatch(seed -> seed.url.getProtocol().equals("https")) ? "https" : "http";
        Map<String, Node> known = new HashMap<>();
        discovered.forEach(node -> known.put(node.url.getAuthority(), node));
        for (Node seed : seeds) {
            if (seed.url.getProtocol().equals(scheme)) {
                known.put(seed.url.getAuthority(), seed);
            }
        }
        Map<String, Node> found = new LinkedHashMap<>();
        for (String address : addresses) {
            try {
                if (address.matches("[\\w.:\\[\\]-]+")) {
                    Node node = known.getOrDefault(address, new Node(parseUrl(scheme + "://" + address, 0), false));
                    if (!loopbackOnly || node.seed || node.addresses.isLoopbackLiteral()) {
                        found.put(address, node);
                    }
                }
            } catch (RefusedException _) {
                // Other nodes forward its keys.
            }
        }
        for (Node node : known.values()) {
            node.advertised = found.containsValue(node);
            if (node.advertised) {
                continue;
            }
            // Only the nodes of the table are checked, so no seed outside it may wait for that.
            node.reachable = node.seed;
        }
        pool.retire(connection -> !connection.node.seed && !found.containsValue(connection.node));
        discovered = found.values().stream().filter(node -> !node.seed).toList();
        return found;
    }

    /** Gives up the connections to the seeds that routes lead no key to. */
    void leaveSeedsExcept(Collection<Node> routed) {
        pool.retire(connection -> connection.node.seed && !routed.contains(connection.node));
    }

    /** Lists the nodes that can be asked to forward a key, the best first. */
    List<Node> fallbacks() {
        List<Node> all = new ArrayList<>(List.of(current));
        all.addAll(seeds);
        all.addAll(discovered);
        all.removeIf(node -> !node.seed && !node.reachable);
        return all;
    }

    /** A node is avoided for longer if it gave no usable answer than if it reported a passing error. */
    static int avoidFor(Failure failure) {
        return failure.silent() ? 10_000 : 1000;
    }

    void avoid(Node node, Failure failure, Connection used) {
        avoid(null, node, failure, used);
    }

    /**
     * Leaves a node.
     *
     * @param choice what has chosen the node, or null for a request without a route
     * @param used the connection that failed, or null
     */
    void avoid(Choice choice, Node node, Failure failure, Connection used) {
        if (used != null) {
            closeSuspects(used, failure);
        }
        if (choice == null) {
            if (!node.seed && failure.silent()) {
                node.reachable = false; // Its check looks the name up again.
            }
            moveFrom(node, failure);
        } else {
            choice.avoid(Threads.now(), node, failure);
        }
        if (failure.silent()) { // Any other reply has been heard already.
            heard(node, Hints.NONE, true);
        }
    }

    private void heard(Node node, Hints hints, boolean silent) {
        if (discovery != null) {
            discovery.heard(node, hints, silent);
        }
        if (!hints.congested() && !isClosed()) {
            seedCheck.startIfDue(Threads.now());
        }
    }

    synchronized void moveFrom(Node node, Failure failure) {
        node.avoidUntil = Threads.now() + avoidFor(failure);
        if (node == current) {
            // Never the same node, or one that is cut off but answers could keep the client.
            Node next = fallbacks().stream().filter(other -> other != node)
                    .min(Comparator.comparingLong(n -> n.avoidUntil)).orElse(node);
            if (next != node) {
                next.proven = false;
            }
            current = next;
        }
    }

    String send(Node node, Request request) throws Failure {
        return send(node, request, _ -> { });
    }

    /** Returns the body of a successful reply. {@code onHints} runs for any reply. */
    String send(Node node, Request request, Consumer<Hints> onHints) throws Failure {
        refuseIfWrongCluster();
        String head = head(node, request);
        Connection connection = null;
        boolean sent = false;
        boolean answered = false;
        try {
            connection = pool.take(node);
            boolean keeps = request.stream == null && (connection != null || request.purpose != Purpose.CHECK);
            boolean isNew = connection == null;
            if (isNew) {
                connection = connect(node, request);
            } else {
                request.onConnection.accept(connection);
            }
            connection.serve(request);
            if (isNew && head.contains("\r\nAuthorization:")) {
                checkPlainSeed(node, connection);
            }
            String content = request.body.get();
            if (content == null) {
                connection.leaveUnused(probeHead(node));
                pool.keep(connection);
                connection = null;
                throw new Failure("unavailable", "the calls have ended", 0, false);
            }
            sent = true;
            int status = connection.exchange(head, content);
            answered = true;
            Hints hints = Hints.of(connection);
            onHints.accept(hints);
            if (!request.isBackground()) {
                heard(node, hints, false);
            }
            String replyId = connection.header("seqsvr-cluster-id");
            if (status == 200 && request.path.startsWith("/v1/")) { // only the API names its cluster
                accept(node, replyId);
            }
            ByteArrayOutputStream body = new ByteArrayOutputStream();
            connection.readBody(status == 200 && request.stream != null ? request.stream : body);
            if (keeps && status != 421) { // A load balancer may lead the next connection to a node of the right cluster.
                pool.keep(connection);
                connection = null;
            }
            String text = body.toString(StandardCharsets.UTF_8);
            if (status == 421) {
                seedCheck.suspect(Threads.now());
            }
            if (status != 200) {
                throw classify(node, Failure.ofReply(status, text));
            }
            return text;
        } catch (SocketTimeoutException _) {
            throw Failure.silence(request.timeoutMillis, sent);
        } catch (IOException e) {
            throw Failure.ofConnection(e, sent, answered);
        } catch (RuntimeException e) {
            throw sent ? Failure.malformed() : new Failure("unavailable", e.toString(), 0, false);
        } finally {
            if (connection != null) {
                pool.discard(connection);
            }
        }
    }

    /**
     * Returns the ID of the cluster that a seed leads to now. The connection is new, because a load balancer may
     * leave the open ones with the former cluster.
     */
    String askId(Node seed) throws IOException {
        Connection connection = null;
        try {
            // Each lookup keeps an address in the JVM's cache, which would hide a node's restart at a new address.
            // The name of a node cannot be pointed at another cluster anyway, because the node's peers use it.
            connection = connectToAny(seed, !seed.advertised, Request.background(Purpose.CHECK, ""));
            int status = connection.exchange(probeHead(seed), "");
            if (connection.header("seqsvr-cluster-id").isEmpty()) {
                throw new IOException("HTTP status " + status + " without a cluster ID");
            }
            return connection.header("seqsvr-cluster-id");
        } catch (IOException | RuntimeException e) {
            if (connection != null) {
                seed.addresses.failed(connection.address);
            }
            throw e;
        } finally {
            if (connection != null) {
                pool.discard(connection);
            }
        }
    }

    boolean hasId() {
        return !clusterId.isEmpty();
    }

    boolean isForeign(String id) {
        return !id.isEmpty() && !id.equals(clusterId);
    }

    /** Records the cluster that most seeds lead to. */
    void elect(String id) {
        otherCluster = isForeign(id) ? id : null;
    }

    /** Runs for each event of a watch's stream, and throws if the stream must end. */
    void checkStream() throws IOException {
        seedCheck.startIfDue(Threads.now());
        if (otherCluster != null) {
            throw new IOException("the seeds lead to another cluster");
        }
    }

    private void refuseIfWrongCluster() throws Failure {
        String other = otherCluster;
        if (other == null) {
            return;
        }
        seedCheck.suspect(Threads.now()); // The next vote may find that the addresses have been corrected.
        String problem = "the client's addresses lead to the cluster with ID " + other + ", not " + clusterId;
        String remedy = "correct the addresses; if the cluster was replaced, restart this program with the new cluster ID";
        throw new Failure("wrong_cluster", problem + ": " + remedy, 409, false);
    }

    void close() {
        closed = true;
        pool.close();
    }

    /**
     * Makes the next connections prefer the name's other addresses, and closes the idle connections that may have
     * broken too. After a silence those lead to any node, because a NAT gateway forgets all connections alike, and
     * each would cost a whole wait to find out.
     */
    private void closeSuspects(Connection failed, Failure failure) {
        Addresses addresses = failed.node.addresses;
        addresses.failed(failed.address);
        long silentSince = failed.quietSince;
        if (failure.timedOut) {
            pool.closeIdle(idle -> idle.isQuietSince(silentSince));
        }
        if (failure.status == 0 && !failure.timedOut || addresses.areSeveral()) {
            pool.closeIdle(idle -> idle.node == failed.node && idle.address.equals(failed.address)
                    && (addresses.areSeveral() || idle.isQuietSince(silentSince)));
        }
    }

    /**
     * Returns a new connection to the first address that accepts it. Only a check looks up a discovered name,
     * because a lookup has no timeout, and must not hold up a call that a seed could serve.
     */
    private Connection connect(Node node, Request request) throws IOException {
        return connectToAny(node, node.seed || request.purpose == Purpose.CHECK, request);
    }

    private Connection connectToAny(Node node, boolean looksUp, Request request) throws IOException {
        SocketException refusal = null;
        for (InetAddress address : looksUp ? node.addresses.resolve() : node.addresses.recall()) {
            try {
                return connect(node, address, request);
            } catch (SocketException e) {
                refusal = e;
            }
        }
        throw refusal;
    }

    private Connection connect(Node node, InetAddress address, Request request) throws IOException {
        Connection connection = pool.add(node, address);
        request.onConnection.accept(connection);
        try {
            connection.connect(tls, request);
            node.addresses.connected = address;
            if (!node.seed) {
                identify(node, connection);
            }
            return connection;
        } catch (IOException | RuntimeException e) {
            if (request.isBackground()) { // Nothing else makes the next check try another address.
                node.addresses.failed(address);
            }
            pool.discard(connection);
            throw e;
        }
    }

    /** Asks for the cluster ID on a new connection, before that carries a token. */
    private void identify(Node node, Connection connection) throws IOException {
        connection.exchange(probeHead(node), "");
        if (clusterId.isEmpty() || !connection.header("seqsvr-cluster-id").equals(clusterId)) {
            throw new IOException("the address does not belong to this cluster");
        }
    }

    /** Makes sure that a seed with http:// does not want TLS, before a new connection to it carries a token. */
    private static void checkPlainSeed(Node node, Connection connection) throws IOException, Failure {
        if (!node.seed || node.closesConnections || node.url.getProtocol().equals("https")) {
            return;
        }
        int status;
        try {
            status = connection.exchange(probeHead(node), "");
        } catch (SocketTimeoutException e) {
            throw e;
        } catch (IOException e) {
            throw new IOException("no HTTP reply (" + e + "): check that the URL names the node's HTTP port", e);
        }
        // A TLS port answers plain HTTP with 400, and a proxy may redirect it.
        if (connection.header("seqsvr-cluster-id").isEmpty() && status >= 300 && status <= 400) {
            throw Failure.ofReply(status, "");
        }
        if (connection.isClosing()) {
            node.closesConnections = true;
            throw new IOException("the connection was closed");
        }
    }

    private static String probeHead(Node node) {
        return "HEAD " + node.prefix + "/v1/ HTTP/1.1\r\nHost: " + node.url.getAuthority() + "\r\n";
    }

    private String head(Node node, Request request) throws Failure {
        String bearer;
        try {
            bearer = headerText("the token", token.get());
        } catch (Throwable e) { // the application's code must not end a thread that serves other calls
            throw new Failure("unauthorized", "the token supplier failed: " + e, 401, false);
        }
        String id = clusterId;
        return request.method + " " + node.prefix + request.path + " HTTP/1.1\r\n"
                + "Host: " + node.url.getAuthority() + "\r\nContent-Type: application/json\r\n"
                + (bearer.isEmpty() ? "" : "Authorization: Bearer " + bearer + "\r\n")
                + (id.isEmpty() ? "" : "Seqsvr-Cluster-Id: " + id + "\r\n");
    }

    private synchronized void accept(Node node, String replyId) throws Failure {
        if (pinned && replyId.isEmpty()) {
            throw unchecked(node);
        }
        node.unchecked = false;
        if (clusterId.isEmpty()) {
            clusterId = replyId;
        }
    }

    private synchronized Failure classify(Node node, Failure failure) {
        if (failure.kind.equals("wrong_cluster")) {
            return failure;
        }
        if (failure.status == 401 && !node.seed) { // A new token may not have reached its Set yet, so the seeds decide.
            return new Failure(failure.kind, failure.getMessage(), 421, false);
        }
        node.unchecked = false;
        return failure;
    }

    private Failure unchecked(Node node) {
        String message = node.url.getAuthority()
                + " does not confirm the cluster ID: upgrade it, or make the proxy pass on the header Seqsvr-Cluster-Id";
        node.unchecked = true;
        return new Failure("unsupported", message, seeds.stream().allMatch(seed -> seed.unchecked) ? 409 : 421, false);
    }

    private static boolean hasTls(SeqsvrClient.Builder options) {
        return options.caFile != null || options.certFile != null || options.sslContext != null;
    }

    /** The default has no TLS, so it would expose the token of a cluster that has. */
    private static List<String> defaultUrls(SeqsvrClient.Builder options) {
        if (hasTls(options)) {
            throw Check.invalid("TLS is configured, but no address: set urls or SEQ_URLS to the nodes' https:// URLs");
        }
        return List.of("http://localhost:7180");
    }

    /** The errors do not quote the URL, because it may hold a password. */
    private static URL parseUrl(String text, int position) {
        RefusedException invalid = Check.invalid("URL " + position + " is invalid: want http://HOST:PORT or https://HOST:PORT");
        URL url;
        try {
            // Unlike URI, URL accepts host names with underscores, as containers often have.
            url = new URI(new URI(text).toASCIIString()).toURL();
        } catch (URISyntaxException | IOException | IllegalArgumentException _) {
            throw invalid;
        }
        if (!url.getProtocol().matches("https?") || url.getHost().isEmpty() || url.getPort() > 65_535) {
            throw invalid;
        }
        if (url.getUserInfo() != null || url.getQuery() != null || url.getRef() != null) {
            throw Check.invalid("URL " + position + " has credentials, a query or a fragment: give a token as the token option");
        }
        return url;
    }

    private static String headerText(String what, String text) {
        String stripped = text == null ? "" : text.strip();
        for (int i = 0; i < stripped.length(); i++) {
            if (stripped.charAt(i) < ' ' || stripped.charAt(i) > '~') {
                throw Check.invalid(what + " has a character that is not printable ASCII");
            }
        }
        return stripped;
    }
}
