package io.github.seqsvr;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The addresses of one host name, which may belong to different nodes. */
final class Addresses {
    private final String host;
    /** The addresses of the latest lookup, each with the time of its last failure. */
    private final Map<InetAddress, Long> failedAt = new HashMap<>();

    Addresses(String host) {
        this.host = host;
    }

    /** Looks the name up, and lists the addresses that failed last at the end. */
    List<InetAddress> resolve() throws UnknownHostException {
        List<InetAddress> found = new ArrayList<>(List.of(InetAddress.getAllByName(host)));
        synchronized (this) {
            failedAt.keySet().retainAll(found);
            found.forEach(address -> failedAt.putIfAbsent(address, Long.MIN_VALUE));
            found.sort(Comparator.comparing(failedAt::get));
        }
        return found;
    }

    synchronized void failed(InetAddress address) {
        failedAt.replace(address, Threads.now());
    }

    synchronized boolean areSeveral() {
        return failedAt.size() > 1;
    }
}
