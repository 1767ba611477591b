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
import java.net.URL;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;

/**
 * One HTTP/1.1 connection, used by one thread at a time. Any thread may close it.
 *
 * <p>The HttpClient of Java 17 cannot be closed, cannot time out a silent stream, and takes a body
 * before it has connected, which would hide whether a failed call may have allocated.
 */
final class Connection {
    private static final int MAX_LINE_BYTES = 16 * 1024;
    /** A request of this size fits in the socket's buffer, so writing it cannot block. */
    private static final int SMALL_REQUEST_BYTES = 8 * 1024;
    /** A connection that has answered so recently is not broken, even if its node is slow on another. */
    private static final int RECENT_MILLIS = 600;

    final InetAddress address;
    /** Whether the current request is overdue. */
    boolean late;

    private final SocketChannel channel = SocketChannel.open();
    private final byte[] buffer = new byte[8192];
    private Socket socket;
    private InputStream in;
    private BooleanSupplier keepWaiting;
    private Map<String, String> headers;
    private boolean reusable;
    private volatile long idleSince;

    Connection(InetAddress address) throws IOException {
        this.address = address;
    }

    /** {@code keepWaiting} applies once TCP has connected. Until then, giving up wastes none of the node's work. */
    void connect(URL url, Tls tls, int timeoutMillis, BooleanSupplier keepWaiting) throws IOException {
        String host = url.getHost().replace("[", "").replace("]", "");
        int port = url.getPort() < 0 ? url.getDefaultPort() : url.getPort();
        socket = channel.socket();
        socket.setTcpNoDelay(true);
        setTimeout(timeoutMillis, keepWaiting);
        socket.connect(new InetSocketAddress(address, port), timeoutMillis);
        if (url.getProtocol().equals("https")) {
            SSLSocket secure = (SSLSocket) tls.socketFactory().createSocket(socket, host, port, true);
            SSLParameters parameters = secure.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            secure.setSSLParameters(parameters);
            handshake(secure);
            socket = secure;
        }
        in = new BufferedInputStream(new PatientInput(socket.getInputStream()));
    }

    private void handshake(SSLSocket secure) throws IOException {
        while (true) {
            try {
                secure.startHandshake(); // It resumes after a timeout.
                return;
            } catch (SocketTimeoutException e) {
                if (!keepWaiting.getAsBoolean()) {
                    throw e;
                }
            }
        }
    }

    /** Lets a later request use the connection, which was ready for one that is no longer wanted. */
    void leaveUnused(String probeHead) throws IOException {
        if (headers == null) {
            exchange(probeHead, ""); // This reads a proxy's TLS session tickets, which isReusable would take for a close.
        }
        becomeIdle();
    }

    /** Sets the longest wait for each later step. When a read has waited so long, {@code keepWaiting} can renew it. */
    void setTimeout(int timeoutMillis, BooleanSupplier keepWaiting) throws IOException {
        socket.setSoTimeout(timeoutMillis);
        this.keepWaiting = keepWaiting;
    }

    /** Sends a request, whose head lacks only the length. Returns the status after reading the reply's head. */
    int exchange(String head, String body) throws IOException {
        reusable = false;
        byte[] content = body.getBytes(StandardCharsets.UTF_8);
        byte[] start = (head + "Content-Length: " + content.length + "\r\n\r\n").getBytes(StandardCharsets.US_ASCII);
        byte[] request = Arrays.copyOf(start, start.length + content.length);
        System.arraycopy(content, 0, request, start.length, content.length);
        write(request);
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
        if (header("transfer-encoding").equalsIgnoreCase("chunked")) {
            for (long size = chunkSize(); size > 0; size = chunkSize()) {
                copy(size, out);
                readLine();
            }
            readFields();
        } else if (header("content-length").isEmpty()) {
            in.transferTo(out);
            return;
        } else {
            copy(Long.parseUnsignedLong(header("content-length")), out);
        }
        becomeIdle();
    }

    private void becomeIdle() {
        reusable = !header("connection").equalsIgnoreCase("close");
        idleSince = Threads.now();
    }

    boolean isStale() {
        return Threads.now() - idleSince >= RECENT_MILLIS;
    }

    /** Tells whether another request can be sent: the connection is fresh, and the peer has not closed it. */
    boolean isReusable() {
        if (!reusable || Threads.now() - idleSince > 60_000) {
            return false;
        }
        try {
            channel.configureBlocking(false);
            boolean quiet = channel.read(ByteBuffer.allocate(1)) == 0;
            channel.configureBlocking(true);
            return quiet;
        } catch (IOException e) {
            return false;
        }
    }

    /** Closes the TCP connection directly, because closing an SSLSocket can block. */
    void close() {
        try {
            channel.close();
        } catch (IOException e) {
            // The connection is of no more use either way.
        }
    }

    private void write(byte[] request) throws IOException {
        // Sockets have no timeout for writing.
        Future<?> watchdog = request.length > SMALL_REQUEST_BYTES ? Threads.after(socket.getSoTimeout(), this::close) : null;
        try {
            socket.getOutputStream().write(request);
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
        headers = readFields();
        return Integer.parseInt(line, 9, 12, 10);
    }

    private Map<String, String> readFields() throws IOException {
        Map<String, String> fields = new HashMap<>();
        for (String line = readLine(); !line.isEmpty(); line = readLine()) {
            int colon = line.indexOf(':');
            fields.put(line.substring(0, colon).toLowerCase(Locale.ROOT), line.substring(colon + 1).strip());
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
            while (true) {
                try {
                    return super.read(bytes, offset, length);
                } catch (SocketTimeoutException e) {
                    if (!keepWaiting.getAsBoolean()) {
                        throw e;
                    }
                }
            }
        }
    }
}
