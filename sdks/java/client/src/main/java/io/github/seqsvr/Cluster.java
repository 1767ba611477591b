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
import java.util.Comparator;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Knows the nodes, and sends them requests with the client's credentials and the cluster ID. */
final class Cluster {
    /** Nodes accept bodies of 256 KiB. The rest is left for the fields that the keys have in common. */
    static final int MAX_KEY_LIST_BYTES = 200_000;

    static final class Node {
        final URL url;
        /** Whether the node has served a request since the client last moved to it from another node. */
        volatile boolean proven;
        /** False from a node's discovery or silence until it passes a check. */
        volatile boolean reachable;
        // These four fields belong to Discovery.
        boolean everReached;
        boolean checking;
        long checkedAt = Threads.NEVER;
        int failedChecks;
        /** Whether the application has configured the URL. */
        final boolean seed;
        private final String prefix;
        private final Addresses addresses;
        private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
        private volatile long oldUntil = Long.MIN_VALUE;
        private long avoidUntil = Long.MIN_VALUE;
        /** The ID in the node's latest answer if it is not the expected one, "" if it cannot tell, or else null. */
        private String otherId;

        Node(URL url, boolean seed) {
            this.seed = seed;
            reachable = seed;
            everReached = seed;
            this.url = url;
            prefix = url.getPath().replaceAll("/+$", "");
            addresses = new Addresses(url.getHost());
        }

        /** A late connection is used last, because the others may lead to a quicker node. */
        private void keep(Connection connection) {
            if (connection.late) {
                connection.late = false;
                idle.addLast(connection);
            } else {
                idle.addFirst(connection);
            }
        }

        /** Tells whether the node was recently found to run 0.4.0, which rejects the newer request fields. */
        boolean isOld() {
            return Threads.now() < oldUntil;
        }
    }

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
            OutputStream stream, Consumer<Connection> onConnection) {}

    final Router router = new Router();
    /** Null if discovery is off. */
    private final Discovery discovery;
    private volatile List<Node> discovered = List.of();
    private final List<Node> seeds = new ArrayList<>();
    private final Set<Connection> connections = ConcurrentHashMap.newKeySet();
    private final Map<String, Latency> latencies = new ConcurrentHashMap<>();
    private final Tls tls;
    private final Supplier<String> token;
    private final int attemptTimeoutMillis;
    private final boolean pinned;
    // The monitor guards changes of these three fields, and each node's avoidUntil and otherId.
    private volatile Node current;
    private volatile String clusterId;
    private volatile int switches;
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
        discovery = proxied || "off".equals(options.discovery) ? null : new Discovery(this, router);
    }

    /** Returns the node that gets all requests without a route until it fails. Any node serves any key. */
    Node current() {
        return current;
    }

    synchronized void returnTo(Node node) {
        current = node;
    }

    /** Returns how often the client has moved to another cluster. */
    int switches() {
        return switches;
    }

    /**
     * The time for an attempt covers the recent replies on its topic. It also doubles with each further
     * round of failures after two, so that a cluster which has suddenly become slow still serves.
     */
    int attemptTimeout(int failures, String topic) {
        int rounds = failures / Math.max(3, seeds.size());
        int doubled = attemptTimeoutMillis << Math.min(3, Math.max(0, rounds - 1));
        Latency latency = latencies.get(topic);
        long measured = latency == null ? 0 : latency.bound() + transitMillis();
        return (int) Math.min(Math.max(doubled, measured), 8L * attemptTimeoutMillis);
    }

    /** Returns the part of an attempt's time that is left for the network. */
    int transitMillis() {
        return attemptTimeoutMillis * 3 / 7;
    }

    void recordLatency(String topic, long millis) {
        latencies.computeIfAbsent(topic, name -> new Latency(false)).record(millis);
    }

    static long backoff(int failures) {
        int most = Math.min(200, 5 << Math.min(failures, 6));
        return ThreadLocalRandom.current().nextInt(most / 2, most + 1);
    }

    /** Replaces the discovered nodes, and returns the node at each valid address. They use TLS if any seed does. */
    Map<String, Node> discover(List<String> addresses) {
        String scheme = seeds.stream().anyMatch(seed -> seed.url.getProtocol().equals("https")) ? "https" : "http";
        Map<String, Node> known = new HashMap<>();
        discovered.forEach(node -> known.put(node.url.getAuthority(), node));
        for (Node seed : seeds) {
            if (seed.url.getProtocol().equals(scheme)) {
                known.put(seed.url.getAuthority(), seed);
            }
        }
        Map<String, Node> found = new HashMap<>();
        for (String address : addresses) {
            try {
                if (address.matches("[\\w.:\\[\\]-]+")) {
                    found.put(address, known.getOrDefault(address, new Node(parseUrl(scheme + "://" + address, 0), false)));
                }
            } catch (RefusedException e) {
                // Other nodes forward its keys.
            }
        }
        for (Node node : known.values()) {
            if (found.containsValue(node)) {
                continue;
            }
            // Only the nodes of the table are checked, so no seed outside it may wait for that.
            node.reachable = node.seed;
            if (!node.seed) {
                for (Connection idle = node.idle.poll(); idle != null; idle = node.idle.poll()) {
                    discard(idle);
                }
            }
        }
        discovered = found.values().stream().filter(node -> !node.seed).toList();
        return found;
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
            leaveAddress(node, used.address, failure.status == 0);
        }
        if (choice == null) {
            moveFrom(node, failure);
        } else {
            choice.avoid(Threads.now(), node, failure);
        }
        if (discovery != null && !closed) {
            discovery.heard(node, Discovery.Hints.NONE, failure.silent());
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
        return send(node, request, hints -> { });
    }

    /** Returns the body of a successful reply. {@code onHints} runs for any reply. */
    String send(Node node, Request request, Consumer<Discovery.Hints> onHints) throws Failure {
        return exchange(node, request, hints -> {
            onHints.accept(hints);
            if (discovery != null) {
                discovery.heard(node, hints, false);
            }
        });
    }

    /** Like {@code send}, but starts no discovery. */
    String exchange(Node node, Request request, Consumer<Discovery.Hints> onHints) throws Failure {
        boolean wasOld = node.isOld();
        String head = head(node, request);
        Connection connection = null;
        boolean sent = false;
        boolean answered = false;
        try {
            connection = borrow(node, request);
            connection.setTimeout(request.timeoutMillis, request.keepWaiting);
            String content = request.body.get();
            if (content == null) {
                connection.leaveUnused(probeHead(node));
                node.keep(connection);
                connection = null;
                throw new Failure("unavailable", "the calls have ended", 0, false);
            }
            sent = true;
            int status = connection.exchange(head, content);
            answered = true;
            onHints.accept(Discovery.Hints.of(connection));
            String replyId = connection.header("seqsvr-cluster-id");
            if (status == 200 && request.path.startsWith("/v1/")) { // only the API names its cluster
                accept(node, replyId);
            }
            ByteArrayOutputStream body = new ByteArrayOutputStream();
            connection.readBody(status == 200 && request.stream != null ? request.stream : body);
            if (request.stream == null) {
                node.keep(connection);
                connection = null;
            }
            String text = body.toString(StandardCharsets.UTF_8);
            if (status != 200) {
                throw classify(node, wasOld, request, Failure.ofReply(status, text), replyId);
            }
            return text;
        } catch (SocketTimeoutException e) {
            throw Failure.silence(request.timeoutMillis, sent);
        } catch (IOException e) {
            throw Failure.ofConnection(e, sent, answered);
        } catch (RuntimeException e) {
            throw sent ? Failure.malformed() : new Failure("unavailable", e.toString(), 0, false);
        } finally {
            if (connection != null) {
                discard(connection);
            }
        }
    }

    void close() {
        closed = true;
        connections.forEach(this::discard);
    }

    /**
     * Makes the next connections prefer the name's other addresses. If the address was silent, its idle
     * connections have probably broken too, and each would cost a timeout to find out.
     */
    private void leaveAddress(Node node, InetAddress address, boolean silent) {
        node.addresses.failed(address);
        if (silent || node.addresses.areSeveral()) {
            for (Connection idle : node.idle) {
                boolean suspect = idle.isStale() || node.addresses.areSeveral();
                if (suspect && idle.address.equals(address) && node.idle.remove(idle)) {
                    discard(idle);
                }
            }
        }
    }

    /** Returns an idle connection, or a new one to the first address that accepts it. */
    private Connection borrow(Node node, Request request) throws IOException {
        for (Connection idle = node.idle.poll(); idle != null; idle = node.idle.poll()) {
            if (idle.isReusable()) {
                request.onConnection.accept(idle);
                return idle;
            }
            discard(idle);
        }
        SocketException refusal = null;
        for (InetAddress address : node.addresses.resolve()) {
            try {
                return connect(node, address, request);
            } catch (SocketException e) {
                refusal = e;
            }
        }
        throw refusal;
    }

    private Connection connect(Node node, InetAddress address, Request request) throws IOException {
        Connection connection = new Connection(address);
        connections.add(connection);
        if (closed) {
            discard(connection);
        }
        request.onConnection.accept(connection);
        try {
            connection.connect(node.url, tls, request.timeoutMillis, request.keepWaiting);
            if (!node.seed) {
                identify(node, connection);
            }
            return connection;
        } catch (IOException | RuntimeException e) {
            discard(connection);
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

    private static String probeHead(Node node) {
        return "HEAD " + node.prefix + "/v1/ HTTP/1.1\r\nHost: " + node.url.getAuthority() + "\r\n";
    }

    private void discard(Connection connection) {
        connections.remove(connection);
        connection.close();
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
        node.otherId = null;
        if (clusterId.isEmpty()) {
            clusterId = replyId;
        }
    }

    private synchronized Failure classify(Node node, boolean wasOld, Request request, Failure failure, String replyId) {
        if (failure.kind.equals("wrong_cluster")) {
            return mismatch(node, failure, replyId);
        }
        if (failure.status == 401 && !node.seed) { // A new token may not have reached its Set yet, so the seeds decide.
            return new Failure(failure.kind, failure.getMessage(), 421, false);
        }
        boolean lacksRoute = request.stream != null && failure.kind.equals("not_found");
        boolean lacksField = failure.status == 400 && failure.getMessage().contains("unknown field");
        if (!wasOld && replyId.isEmpty() && (lacksRoute || lacksField)) {
            if (pinned) {
                return unchecked(node);
            }
            node.oldUntil = Threads.now() + 60_000;
            return Failure.OLD_NODE;
        }
        node.otherId = null;
        return failure;
    }

    private Failure unchecked(Node node) {
        String message = node.url.getAuthority() + " cannot check the cluster ID: upgrade it to a release after 0.4.0";
        return mismatch(node, new Failure("unsupported", message, 421, false), "");
    }

    private Failure mismatch(Node node, Failure failure, String otherId) {
        node.otherId = otherId;
        if (pinned) {
            boolean isFinal = seeds.stream().allMatch(other -> other.otherId != null);
            return isFinal ? new Failure(failure.kind, failure.getMessage(), 409, false) : failure;
        }
        // A restore changes the ID on all nodes. A minority is more likely another cluster at a reused address.
        long votes = seeds.stream().filter(other -> otherId.equals(other.otherId)).count();
        if (!otherId.isEmpty() && !otherId.equals(clusterId) && 2 * votes > seeds.size()) {
            String change = "the cluster ID has changed from " + clusterId + " to " + otherId;
            String advice = ", so numbers may repeat: set clusterId to refuse other clusters";
            SeqsvrClient.LOG.log(System.Logger.Level.WARNING, change + advice);
            clusterId = otherId;
            switches++;
            seeds.forEach(other -> other.otherId = null);
        }
        return failure;
    }

    /** The default has no TLS, so it would expose the token of a cluster that has. */
    private static List<String> defaultUrls(SeqsvrClient.Builder options) {
        if (options.caFile != null || options.certFile != null || options.sslContext != null) {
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
        } catch (URISyntaxException | IOException | IllegalArgumentException e) {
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
