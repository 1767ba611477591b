package io.github.seqsvr.redis;

import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import java.util.function.ToLongFunction;
import redis.clients.jedis.HostAndPort;

/**
 * Usage: Main HOST:PORT... Tries the seeds, and then increments counters with all clients at once until it is killed.
 * It prints "CLIENT/MODE KEY NUMBER" for each number.
 */
public final class Main {
    private static final int ROOMS = 6;

    private Main() {
    }

    public static void main(String[] args) {
        List<HostAndPort> nodes = Arrays.stream(args).map(HostAndPort::from).toList();
        String token = System.getenv("SEQ_TOKEN");
        Clients patient = new Clients(nodes, token, 60_000); // a seed cannot be repeated
        Seeds.spring(patient.spring(false));
        Seeds.redisson(patient.redisson(false));
        Clients clients = new Clients(nodes, token, 1000);
        clients.all().forEach((name, connect) -> new Thread(() -> count(name, retry(name, connect))).start());
    }

    private static void count(String name, ToLongFunction<String> incr) {
        for (int i = 0; true; i++) {
            String key = "room:" + i % ROOMS;
            System.out.println(name + " " + key + " " + retry(name, () -> incr.applyAsLong(key)));
            pause();
        }
    }

    /** Repeats a call as an application would. A JVM that is still warming up can exceed the timeouts too. */
    private static <T> T retry(String name, Supplier<T> call) {
        while (true) {
            try {
                return call.get();
            } catch (RuntimeException failure) {
                Throwable cause = failure;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                System.err.println(name + " " + cause);
                pause();
            }
        }
    }

    private static void pause() {
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(25));
    }
}
