// A seqsvr client for Java 17 or later, with no dependencies. Copy it into your application.
//
//   java Seqsvr.java alloc CONVERSATION   # prints a number for each message ID on standard input
//   java Seqsvr.java watch CONVERSATION   # prints the latest number as it changes
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.net.HttpURLConnection;
import java.net.URI;
import java.net.URLEncoder;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.LongConsumer;
import java.util.regex.Pattern;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/** Calls one node until it fails, and then the next. Threads can share it. */
public final class Seqsvr {
    /** The request is wrong or not allowed, so a retry cannot help. */
    public static final class RefusedException extends RuntimeException {
        private static final long serialVersionUID = 1;

        RefusedException(String problem) {
            super(problem);
        }
    }

    // A node answers within 5 s, and a watch has a heartbeat every second.
    private static final int SILENCE_MS = 7000;
    private static final Duration BUDGET = Duration.ofSeconds(30);
    // These cannot match inside a JSON string, where quotes are escaped, or a number that was cut off.
    private static final Pattern FIRST = Pattern.compile("\"first\":(\\d+)[,}]");
    private static final Pattern CURRENT = Pattern.compile("\"current\":(\\d+)[,}]");

    private final List<String> urls;
    private final String token;
    private final SSLSocketFactory tls;
    private volatile int current;

    /** An empty token means no login, and an empty caFile the system's CAs. */
    public Seqsvr(List<String> urls, String token, String caFile) throws IOException, GeneralSecurityException {
        this.urls = List.copyOf(urls);
        this.token = token.strip();
        this.tls = caFile.isEmpty() ? null : trusting(caFile);
    }

    /** Returns the message's number. After an IOException, call again with the same ID. */
    public long alloc(String conversation, String messageId) throws IOException, InterruptedException {
        if (messageId.isEmpty()) throw new IllegalArgumentException("a retry is safe only with a message ID");
        var body = "{\"space\":\"conv\",\"key\":" + json(conversation) + ",\"request_id\":" + json(messageId) + "}";
        for (long start = System.nanoTime(); ; ) {
            int node = current;
            try (var response = open(node, "/v1/alloc", body)) {
                var first = FIRST.matcher(new String(response.readAllBytes(), UTF_8));
                if (first.find()) return Long.parseLong(first.group(1));
                throw new IOException("the response is incomplete");
            } catch (IOException e) {
                if (System.nanoTime() - start > BUDGET.toNanos()) throw e;
            }
            failOver(node);
        }
    }

    /** Reports the latest number, and then each higher one, until the thread is interrupted. */
    public void watch(String conversation, LongConsumer changed) throws InterruptedException {
        var path = "/v1/watch?space=conv&key=" + URLEncoder.encode(conversation, UTF_8);
        for (long latest = -1; ; ) {
            int node = current;
            try (var lines = new BufferedReader(new InputStreamReader(open(node, path, null), UTF_8))) {
                for (String line; (line = lines.readLine()) != null; ) {
                    if (Thread.interrupted()) throw new InterruptedException();
                    var event = CURRENT.matcher(line);
                    long number = event.find() ? Long.parseLong(event.group(1)) : -1;
                    if (number > latest) {
                        latest = number;
                        changed.accept(number);
                    }
                }
            } catch (IOException e) {
                System.err.println("watch of " + urls.get(node) + ": " + e);
            }
            failOver(node);
        }
    }

    // HttpURLConnection can time out between reads of a stream, which HttpClient cannot.
    private InputStream open(int node, String path, String body) throws IOException {
        var call = (HttpURLConnection) URI.create(urls.get(node) + path).toURL().openConnection();
        if (tls != null && call instanceof HttpsURLConnection secure) secure.setSSLSocketFactory(tls);
        call.setConnectTimeout(SILENCE_MS);
        call.setReadTimeout(SILENCE_MS);
        if (!token.isEmpty()) call.setRequestProperty("Authorization", "Bearer " + token);
        if (body != null) {
            call.setRequestProperty("Content-Type", "application/json");
            call.setDoOutput(true);
            call.getOutputStream().write(body.getBytes(UTF_8));
        }
        int status = call.getResponseCode();
        if (status == 200) return call.getInputStream();
        try (var details = call.getErrorStream()) {
            var problem = details == null ? "status " + status : new String(details.readAllBytes(), UTF_8);
            if (status >= 500 || status == 408 || status == 429) throw new IOException(problem);
            throw new RefusedException(problem);
        }
    }

    private void failOver(int node) throws InterruptedException {
        current = (node + 1) % urls.size();
        Thread.sleep(ThreadLocalRandom.current().nextLong(100, 400));
    }

    private static String json(String text) {
        var out = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            out.append(c < ' ' || c > '~' || c == '"' || c == '\\' ? "\\u%04x".formatted((int) c) : String.valueOf(c));
        }
        return out.append('"').toString();
    }

    private static SSLSocketFactory trusting(String caFile) throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var pem = new FileInputStream(caFile)) {
            for (var ca : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
                store.setCertificateEntry("ca" + store.size(), ca);
            }
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context.getSocketFactory();
    }

    public static void main(String[] args) throws Exception {
        var env = System.getenv();
        var urls = List.of(env.getOrDefault("SEQ_URLS", "http://localhost:7180").split(","));
        var seqsvr = new Seqsvr(urls, env.getOrDefault("SEQ_TOKEN", ""), env.getOrDefault("SEQ_CA", ""));
        if (args[0].equals("watch")) seqsvr.watch(args[1], System.out::println);
        var ids = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String id; (id = ids.readLine()) != null; ) System.out.println(seqsvr.alloc(args[1], id));
    }
}
