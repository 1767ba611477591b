package io.github.seqsvr;

import java.io.BufferedInputStream;
import java.io.EOFException;
import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Future;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;

/**
 * One HTTP/1.1 connection, used by one thread at a time. Any thread may close it.
 *
 * <p>The JDK's HttpClient cannot time out a silent stream, and takes a body before it has connected,
 * which would hide whether a failed call may have allocated.
 */
final class Connection {
    private static final int MAX_LINE_BYTES = 16 * 1024;
    /** The limit for a reply's head with the informational replies before it, and for its trailer. */
    private static final int MAX_HEAD_BYTES = 64 * 1024;
    /** No reply of a node comes near this size. A stream has no end, so only its lines are limited. */
    private static final int MAX_BODY_BYTES = 32 * 1024 * 1024;
    /** Some firewalls refuse a request without a User-Agent, and a proxy may compress a reply by default. */
    private static final String COMMON_HEADERS = "User-Agent: seqsvr-java\r\nAccept-Encoding: identity\r\n";
    /** A request of this size fits in the socket's buffer, so writing it cannot block. */
    private static final int SMALL_REQUEST_BYTES = 8 * 1024;
    /**
     * A JVM that exits waits up to 300 ms for threads that are in a system call, even for daemons. So a request
     * that no caller awaits returns from its system calls this often.
     */
    private static final int SLICE_MILLIS = 20;

    final Cluster.Node node;
    final InetAddress address;
    /** Whether the current request is overdue. */
    boolean late;
    /** Whether the connection must carry no further request. */
    volatile boolean retired;
    /** The {@link System#nanoTime} of the last data in either direction, or else of the connection's start. */
    volatile long quietSince = System.nanoTime();

    private final SocketChannel channel = SocketChannel.open();
    private final byte[] buffer = new byte[8192];
    private Socket socket;
    private InputStream in;
    private Cluster.Request request;
    /** The {@link Threads#now} at which the current wait began. Only background requests need it. */
    private long waitingSince;
    private Map<String, String> headers;
    private boolean reusable;
    /** Whether the latest reply is one of HTTP/1.0. */
    private boolean oldProtocol;
    /** How many more bytes may be read for the present part of the reply. */
    private long allowance;

    Connection(Cluster.Node node, InetAddress address) throws IOException {
        this.node = node;
        this.address = address;
    }

    /** The request may renew its wait once TCP has connected. Until then, giving up wastes none of the node's work. */
    void connect(Tls tls, Cluster.Request first) throws IOException {
        socket = channel.socket();
        socket.setTcpNoDelay(true);
        InetSocketAddress target = new InetSocketAddress(address, node.port);
        if (first.isBackground()) {
            connectInSlices(target, first.timeoutMillis());
        } else {
            socket.connect(target, first.timeoutMillis());
        }
        serve(first);
        if (node.url.getProtocol().equals("https")) {
            String host = node.url.getHost().replace("[", "").replace("]", "");
            SSLSocket secure = (SSLSocket) tls.socketFactory().createSocket(socket, host, node.port, true);
            SSLParameters parameters = secure.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            secure.setSSLParameters(parameters);
            handshake(secure);
            socket = secure;
        }
        in = new BufferedInputStream(new PatientInput(socket.getInputStream()));
    }

    private void connectInSlices(InetSocketAddress target, int timeoutMillis) throws IOException {
        long deadline = Threads.now() + timeoutMillis;
        channel.configureBlocking(false);
        try (Selector selector = Selector.open()) {
            channel.register(selector, SelectionKey.OP_CONNECT);
            for (boolean connected = channel.connect(target); !connected; connected = channel.finishConnect()) {
                if (Threads.now() >= deadline) {
                    throw new SocketTimeoutException("connect timed out");
                }
                selector.select(SLICE_MILLIS);
            }
        }
        channel.configureBlocking(true);
    }

    private void handshake(SSLSocket secure) throws IOException {
        while (true) {
            try {
                secure.startHandshake(); // It resumes after a timeout.
                return;
            } catch (SocketTimeoutException e) {
                if (!keepWaiting()) {
                    throw e;
                }
            }
        }
    }

    /** Decides whether to go on after the socket has timed out. */
    private boolean keepWaiting() {
        if (request.isBackground() && Threads.now() - waitingSince < request.timeoutMillis()) {
            return true;
        }
        waitingSince = Threads.now();
        return request.keepWaiting().getAsBoolean();
    }

    /** Lets a later request use the connection, which was ready for one that is no longer wanted. */
    void leaveUnused(String probeHead) throws IOException {
        if (headers == null) {
            exchange(probeHead, ""); // This reads a proxy's TLS session tickets, which isOpen would take for a close.
        }
        becomeIdle();
    }

    /** Applies a request's timeout to each later step. When a read has waited so long, the request can renew it. */
    void serve(Cluster.Request next) throws IOException {
        socket.setSoTimeout(next.isBackground() ? SLICE_MILLIS : next.timeoutMillis());
        request = next;
        waitingSince = Threads.now();
    }

    /** Sends a request with its length and the common headers. Returns the status after reading the reply's head. */
    int exchange(String head, String body) throws IOException {
        reusable = false;
        byte[] content = body.getBytes(StandardCharsets.UTF_8);
        String length = "Content-Length: " + content.length + "\r\n";
        byte[] start = (head + COMMON_HEADERS + length + "\r\n").getBytes(StandardCharsets.US_ASCII);
        byte[] bytes = Arrays.copyOf(start, start.length + content.length);
        System.arraycopy(content, 0, bytes, start.length, content.length);
        write(bytes);
        allowance = MAX_HEAD_BYTES;
        int status;
        do {
            status = readHead();
        } while (status < 200);
        return status;
    }

    /** Returns a header of the latest reply by its name in lower case, or "". */
    String header(String name) {
        return headers.getOrDefault(name, "");
    }

    /** Copies the reply's body to {@code out} as it arrives. */
    void readBody(OutputStream out) throws IOException {
        allowance = out == request.stream() ? Long.MAX_VALUE : MAX_BODY_BYTES;
        if (header("transfer-encoding").equalsIgnoreCase("chunked")) {
            for (long size = chunkSize(); size > 0; size = chunkSize()) {
                copy(size, out);
                readLine();
            }
            allowance = MAX_HEAD_BYTES;
            readFields();
        } else if (header("content-length").isEmpty()) {
            in.transferTo(out);
            return;
        } else {
            copy(Long.parseUnsignedLong(header("content-length")), out);
        }
        becomeIdle();
    }

    /** Tells whether the peer closes the connection after the latest reply. */
    boolean isClosing() {
        String connection = header("connection");
        return oldProtocol ? !connection.equalsIgnoreCase("keep-alive") : connection.equalsIgnoreCase("close");
    }

    private void becomeIdle() {
        reusable = !isClosing();
        request = null; // It would keep its calls in memory.
    }

    boolean isQuietSince(long nanoTime) {
        return quietSince - nanoTime <= 0;
    }

    boolean isReusable() {
        return reusable && !retired;
    }

    /** Tells whether the peer has left this idle connection open. */
    boolean isOpen() {
        try {
            channel.configureBlocking(false);
            boolean quiet = channel.read(ByteBuffer.allocate(1)) == 0;
            channel.configureBlocking(true);
            return quiet;
        } catch (IOException _) {
            return false;
        }
    }

    /** Closes the TCP connection directly, because closing an SSLSocket can block. */
    void close() {
        try {
            channel.close();
        } catch (IOException _) {
            // The connection is of no more use either way.
        }
    }

    private void write(byte[] bytes) throws IOException {
        quietSince = System.nanoTime();
        // Sockets have no timeout for writing.
        Future<?> watchdog = bytes.length > SMALL_REQUEST_BYTES ? Threads.after(request.timeoutMillis(), this::close) : null;
        try {
            socket.getOutputStream().write(bytes);
        } catch (IOException e) {
            boolean silent = isQuietSince(System.nanoTime() - request.timeoutMillis() * 1_000_000L);
            throw silent ? new SocketTimeoutException("write timed out") : e;
        } finally {
            if (watchdog != null) {
                watchdog.cancel(false);
            }
        }
    }

    private int readHead() throws IOException {
        String line = readLine();
        if (!line.startsWith("HTTP/1.")) {
            throw new ProtocolException("the reply is not HTTP");
        }
        oldProtocol = line.startsWith("HTTP/1.0");
        headers = readFields();
        return Integer.parseInt(line, 9, 12, 10);
    }

    private Map<String, String> readFields() throws IOException {
        Map<String, String> fields = new HashMap<>();
        for (String line = readLine(); !line.isEmpty(); line = readLine()) {
            int colon = line.indexOf(':');
            String name = line.substring(0, colon).toLowerCase(Locale.ROOT);
            String value = line.substring(colon + 1).strip();
            String earlier = fields.put(name, value);
            if (earlier != null && name.equals("server-timing")) { // A proxy may add a line to the node's.
                fields.put(name, earlier + "," + value);
            }
        }
        return fields;
    }

    private long chunkSize() throws IOException {
        return Long.parseUnsignedLong(readLine().split(";", 2)[0].strip(), 16);
    }

    private String readLine() throws IOException {
        StringBuilder line = new StringBuilder(64);
        for (int c = in.read(); c != '\n'; c = in.read()) {
            if (c < 0) {
                throw new EOFException("the node closed the connection");
            }
            if (line.length() == MAX_LINE_BYTES) {
                throw new ProtocolException("the reply has an overlong header");
            }
            if (c != '\r') {
                line.append((char) c);
            }
        }
        return line.toString();
    }

    private void copy(long size, OutputStream out) throws IOException {
        long left = size;
        while (left > 0) {
            int n = in.read(buffer, 0, (int) Math.min(left, buffer.length));
            if (n < 0) {
                throw new EOFException("the node closed the connection");
            }
            out.write(buffer, 0, n);
            left -= n;
        }
    }

    /** Handles timeouts below the buffer and the parser, so that a reply can continue after one. */
    private final class PatientInput extends FilterInputStream {
        PatientInput(InputStream source) {
            super(source);
        }

        @Override
        public int read(byte[] bytes, int offset, int length) throws IOException {
            if (allowance <= 0) {
                throw new ProtocolException("the reply is too long");
            }
            while (true) {
                try {
                    int count = super.read(bytes, offset, length);
                    if (count > 0) {
                        allowance -= count;
                        quietSince = System.nanoTime();
                    }
                    return count;
                } catch (SocketTimeoutException e) {
                    if (!keepWaiting()) {
                        throw e;
                    }
                }
            }
        }
    }
}
