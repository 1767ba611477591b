package io.github.seqsvr;

import com.sun.management.OperatingSystemMXBean;
import java.lang.management.CompilationMXBean;
import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Function;
import java.util.stream.IntStream;

/** Runs one loop for each caller, and counts the calls that end after the warm-up. */
final class Bench {
    private static final double IDLE_COMPILER_SHARE = 0.02;
    private static final long WARM_UP_LIMIT_SECONDS = 40;

    private final Json command;
    private final List<String> keys;
    private final LongAdder numbers = new LongAdder();
    private final List<CompletableFuture<Void>> loops = new ArrayList<>();
    private volatile boolean running = true;

    Bench(Json command) {
        this.command = command;
        keys = IntStream.range(0, (int) command.number("callers")).mapToObj(i -> command.text("prefix") + i).toList();
    }

    Map<String, Object> blocking(Function<String, Runnable> callerOf) {
        for (String key : keys) {
            Runnable call = callerOf.apply(key);
            loops.add(CompletableFuture.runAsync(() -> {
                while (running) {
                    call.run();
                    numbers.increment();
                }
            }, Threads.POOL));
        }
        return measure();
    }

    Map<String, Object> async(Function<String, CompletableFuture<?>> call) {
        for (String key : keys) {
            CompletableFuture<Void> ended = new CompletableFuture<>();
            loops.add(ended);
            loop(call, key, ended);
        }
        return measure();
    }

    private void loop(Function<String, CompletableFuture<?>> call, String key, CompletableFuture<Void> ended) {
        call.apply(key).whenComplete((_, error) -> {
            if (error != null) {
                ended.completeExceptionally(error);
            } else if (running) {
                numbers.increment();
                loop(call, key, ended);
            } else {
                ended.complete(null);
            }
        });
    }

    private Map<String, Object> measure() {
        OperatingSystemMXBean system = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);
        warmUp(command.number("warmup_ms"));
        numbers.reset();
        long started = System.nanoTime();
        long cpu = system.getProcessCpuTime();
        pause(command.number("duration_ms"));
        Map<String, Object> result = Map.of(
                "numbers", numbers.sum(),
                "seconds", (System.nanoTime() - started) / 1e9,
                "cpu_seconds", (system.getProcessCpuTime() - cpu) / 1e9);
        running = false;
        loops.forEach(CompletableFuture::join);
        return result;
    }

    /**
     * Repeats the warm-up until the just-in-time compiler is nearly idle. It compiles for tens of thousands
     * of calls, and would otherwise take most of a lone caller's CPU time.
     */
    private static void warmUp(long millis) {
        CompilationMXBean compiler = ManagementFactory.getCompilationMXBean();
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(WARM_UP_LIMIT_SECONDS);
        long compilingMillis;
        do {
            long before = compiler.getTotalCompilationTime();
            pause(millis);
            compilingMillis = compiler.getTotalCompilationTime() - before;
        } while (compilingMillis > millis * IDLE_COMPILER_SHARE && System.nanoTime() - deadline < 0);
    }

    private static void pause(long millis) {
        new CompletableFuture<Void>().completeOnTimeout(null, millis, TimeUnit.MILLISECONDS).join();
    }
}
