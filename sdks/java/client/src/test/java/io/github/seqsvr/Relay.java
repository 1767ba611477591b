package io.github.seqsvr;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/** Passes TCP connections to a node, as a load balancer or a NAT gateway does. */
final class Relay implements AutoCloseable {
    final String address;
    final AtomicInteger accepted = new AtomicInteger();
    /** The clients' ends of the open connections. */
    final Set<Socket> open = ConcurrentHashMap.newKeySet();
    /** The connections that have had data dropped. */
    final Set<Socket> dropped = ConcurrentHashMap.newKeySet();
    /** Only new connections follow a change. */
    volatile MockNode target;
    /** If it is not null, every tenth connection goes there instead. */
    volatile MockNode straggler;
    private final Set<Socket> forgotten = ConcurrentHashMap.newKeySet();
    private final ServerSocket listener = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));

    Relay(MockNode target) throws IOException {
        this.target = target;
        address = "127.0.0.1:" + listener.getLocalPort();
        Threads.POOL.execute(this::accept);
    }

    /** Drops all further data of the open connections, and leaves them open. */
    void forgetConnections() {
        forgotten.addAll(open);
    }

    @Override
    public void close() throws IOException {
        listener.close();
        for (Socket client : open) {
            client.close();
        }
    }

    private void accept() {
        try {
            while (true) {
                Socket client = listener.accept();
                MockNode to = straggler != null && accepted.get() % 10 == 0 ? straggler : target;
                Socket server = new Socket("127.0.0.1", to.port);
                open.add(client);
                accepted.incrementAndGet();
                Threads.POOL.execute(() -> copy(client, client, server));
                Threads.POOL.execute(() -> copy(client, server, client));
            }
        } catch (IOException _) {
            // The test has ended.
        }
    }

    private void copy(Socket client, Socket from, Socket to) {
        byte[] buffer = new byte[8192];
        try (from; to) {
            to.setTcpNoDelay(true);
            for (int n = from.getInputStream().read(buffer); n > 0; n = from.getInputStream().read(buffer)) {
                if (forgotten.contains(client)) {
                    dropped.add(client);
                } else {
                    to.getOutputStream().write(buffer, 0, n);
                }
            }
        } catch (IOException _) {
            // The other direction has closed the sockets.
        }
        open.remove(client);
    }
}
