package io.github.seqsvr;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;

/** The addresses of one host name, which may belong to different nodes. */
final class Addresses {
    private static final Pattern LOOPBACK =
            Pattern.compile("(?i)localhost|0\\.0\\.0\\.0|127(\\.(25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)){3}");

    private final String host;
    /** The addresses of the latest lookup, each with the time of its last failure. */
    private final Map<InetAddress, Long> failedAt = new LinkedHashMap<>();
    /** The address of the latest connection, or null. */
    volatile InetAddress connected;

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

    /** Like {@code resolve}, but takes the result of the latest lookup, if there was one. */
    List<InetAddress> recall() throws UnknownHostException {
        synchronized (this) {
            if (!failedAt.isEmpty()) {
                return failedAt.keySet().stream().sorted(Comparator.comparing(failedAt::get)).toList();
            }
        }
        return resolve();
    }

    /** Tells whether the host is localhost or a loopback address, without a lookup. */
    boolean isLoopbackLiteral() {
        try {
            return LOOPBACK.matcher(host).matches() || host.startsWith("[") && isLoopback(InetAddress.getByName(host));
        } catch (UnknownHostException _) {
            return false;
        }
    }

    /** Tells whether the host is known to be another machine. It looks up a name that has had no connection. */
    boolean isRemote() {
        if (isLoopbackLiteral()) {
            return false;
        }
        try {
            return (connected == null ? recall() : List.of(connected)).stream().noneMatch(Addresses::isLoopback);
        } catch (UnknownHostException _) {
            return false;
        }
    }

    synchronized void failed(InetAddress address) {
        failedAt.replace(address, Threads.now());
    }

    synchronized boolean areSeveral() {
        return failedAt.size() > 1;
    }

    private static boolean isLoopback(InetAddress address) {
        return address.isLoopbackAddress() || address.isAnyLocalAddress();
    }
}
