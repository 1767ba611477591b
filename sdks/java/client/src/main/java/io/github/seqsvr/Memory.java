package io.github.seqsvr;

import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Queue;
import java.util.Set;
import java.util.regex.Pattern;

/** The backend of the fake. */
final class Memory implements Backend {
    // The defaults of a cluster.
    private static final int MAX_COUNT = 1_000_000;
    private static final long MAX_UID = 0xFFFF_FFFFL;

    private static final String HYPHENATED = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}";
    private static final Pattern UUID_TEXT =
            Pattern.compile("(?i)[0-9a-f]{32}|(?:urn:uuid:)?" + HYPHENATED + "|\\{" + HYPHENATED + "\\}");

    private final Router router = new Router();
    private final Map<List<Object>, Counter> counters = new HashMap<>();
    private final Queue<List<SeqsvrException>> failures = new ArrayDeque<>();
    private final FakeIds ids = new FakeIds();
    private int failuresUsed;

    @Override
    public Router router() {
        return router;
    }

    @Override
    public synchronized void submit(List<Entry> entries) {
        SeqsvrException failure = nextFailure();
        for (Entry entry : entries) {
            if (entry.isDone()) {
                continue;
            }
            entry.beginAttempt("");
            try {
                if (failure != null && failure.mayHaveAllocated()) {
                    loseReply(entry, failure);
                } else {
                    entry.finish(failure == null ? serve(entry) : failure);
                }
            } catch (RefusedException e) {
                entry.refuse(e.kind(), e.getMessage());
            }
        }
    }

    @Override
    public Feed feed(String space, Watch watch) {
        return new MemoryFeed(space, watch);
    }

    @Override
    public void close() {}

    synchronized void skip(String space, String key, long count) {
        Counter counter = counter(space, key);
        counter.advance(key, Math.addExact(counter.current, count), "skipped by the test");
    }

    synchronized void fail(SeqsvrException error, int times) {
        failures.add(Collections.nCopies(times, error));
    }

    private void loseReply(Entry entry, SeqsvrException error) {
        serve(entry);
        entry.markSent(System.nanoTime());
        if (error instanceof RefusedException) {
            entry.refuse(error.kind(), error.getMessage());
        } else {
            entry.abandon(error.kind(), error.getMessage());
        }
    }

    private SeqsvrException nextFailure() {
        List<SeqsvrException> repeated = failures.peek();
        if (repeated == null) {
            return null;
        }
        failuresUsed++;
        if (failuresUsed == repeated.size()) {
            failures.remove();
            failuresUsed = 0;
        }
        return repeated.getFirst();
    }

    private Counter counter(String space, String key) {
        if (key.getBytes(StandardCharsets.UTF_8).length > 128) {
            throw Check.invalid("the key is too long: want 1 to 128 bytes");
        }
        if (space.equals("uid") && (!key.matches("0|[1-9][0-9]{0,9}") || Long.parseLong(key) > MAX_UID)) {
            throw Check.invalid("uid \"" + key + "\" is not an integer from 0 to " + MAX_UID + " without leading zeros");
        }
        return counters.computeIfAbsent(List.of(space, key), _ -> new Counter());
    }

    private Object serve(Entry entry) {
        Entry.Arguments args = entry.args;
        String key = args.key();
        Counter counter = entry.operation.hasKeys() ? counter(entry.space, key) : null;
        return switch (entry.operation) {
            case ALLOC -> counter.alloc(key, args.count(), canonicalId(entry.requestId()));
            case CURRENT -> counter.current;
            case DIFF -> counter.diff(key, args.last());
            case GAPS -> List.copyOf(counter.gaps);
            case ADVANCE -> {
                long to = (Long) args.shared().get("to");
                boolean ifNone = (Boolean) args.shared().get("if_none");
                yield ifNone ? counter.advance(key, counter.current == 0 ? to : 0, null) : counter.advance(key, to, "advance");
            }
            case NEW_IDS -> ids.generate(kind(key), args.shared());
            case PARSE_ID -> FakeIds.parse(kind(key), URLDecoder.decode(key.split("/")[1], StandardCharsets.UTF_8));
            case READY -> true;
        };
    }

    private static IdKind kind(String path) {
        return IdKind.valueOf(path.split("/")[0].toUpperCase(Locale.ROOT));
    }

    /** All spellings of a UUID are one request ID. */
    private static String canonicalId(String text) {
        if (!UUID_TEXT.matcher(text).matches()) {
            return text;
        }
        String digits = text.toLowerCase(Locale.ROOT).replaceAll("urn:uuid:|[-{}]", "");
        if (digits.matches("0+")) {
            throw Check.invalid("the request ID is the nil UUID");
        }
        return digits;
    }

    private record Subscription(Watch watch, String key) {}

    private final class MemoryFeed implements Feed {
        private final String space;
        private final Watch watch;

        MemoryFeed(String space, Watch watch) {
            this.space = space;
            this.watch = watch;
        }

        @Override
        public void keysChanged(Collection<String> keys) {
            synchronized (Memory.this) {
                keys.forEach(this::follow);
            }
        }

        @Override
        public void close() {
            synchronized (Memory.this) {
                counters.values().forEach(counter -> counter.subscriptions.removeIf(each -> each.watch == watch));
            }
        }

        /** A removed key stays subscribed, and the watch ignores its values. */
        private void follow(String key) {
            try {
                Counter counter = counter(space, key);
                counter.subscriptions.add(new Subscription(watch, key));
                watch.value(key, counter.current, 0);
            } catch (RefusedException e) {
                watch.drop(key, e);
            }
        }
    }

    private static final class Counter {
        private final List<Gap> gaps = new ArrayList<>();
        private final Set<Subscription> subscriptions = new HashSet<>();
        private final Map<String, Allocation> requests = new HashMap<>();
        private long current;

        Allocation alloc(String key, int count, String requestId) {
            if (count > MAX_COUNT) {
                throw Check.invalid("count is " + count + ": want 1 to " + MAX_COUNT);
            }
            Allocation earlier = requests.get(requestId);
            if (earlier != null && earlier.count() != count) {
                throw Check.invalid("the request ID was used with another count");
            }
            if (earlier != null) {
                return new Allocation(key, earlier.first(), count, earlier.prev(), earlier.gap(), true);
            }
            if (count > Long.MAX_VALUE - current) {
                throw new RefusedException("exhausted", "the counter would exceed 2^63-1");
            }
            Optional<Gap> gap = trailingGap().map(found -> new Gap(found.from(), found.to(), ""));
            Allocation allocation = new Allocation(key, current + 1, count, current, gap, false);
            requests.put(requestId, allocation);
            set(allocation.last());
            return allocation;
        }

        /** Declares a gap, unless the cause is null. */
        Advanced advance(String key, long to, String cause) {
            long before = current;
            if (to > before) {
                if (cause != null) {
                    Optional<Gap> adjacent = trailingGap();
                    adjacent.ifPresent(gaps::remove);
                    gaps.add(new Gap(adjacent.map(Gap::from).orElse(before + 1), to, cause));
                }
                set(to);
            }
            return new Advanced(key, before, current, to > before);
        }

        Difference diff(String key, long last) {
            long inGaps = gaps.stream().mapToLong(gap -> Math.max(0, gap.to() - Math.max(last, gap.from() - 1))).sum();
            long missing = Math.max(0, current - last);
            return new Difference(key, last, current, missing, OptionalLong.of(inGaps), Math.max(0, last - current), false);
        }

        private Optional<Gap> trailingGap() {
            return gaps.stream().filter(gap -> gap.to() == current).findAny();
        }

        private void set(long value) {
            current = value;
            subscriptions.forEach(each -> each.watch.value(each.key, value, 0));
        }
    }
}
