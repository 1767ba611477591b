package io.github.seqsvr;

import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import java.util.stream.Stream;

/**
 * The fake's ID generators. The IDs have their real formats, so that a test which converts or sorts
 * them behaves as in production. The fake is worker 0 and node 0.
 */
final class FakeIds {
    private static final int MAX_COUNT = 10_000;
    private static final long SNOWFLAKE_EPOCH = 1288834974657L;
    private static final long SLOT_OFFSET = 621355968000000000L;
    private static final long SLOT_ZONE = 8 * 60 * 60;

    private final Map<List<Object>, Long> last = new HashMap<>();

    List<String> generate(IdKind kind, Map<String, Object> options) {
        int count = (Integer) options.get("count");
        long above = (Long) options.getOrDefault("above", 0L);
        if (count > MAX_COUNT) {
            throw Check.invalid("count is " + count + ": want 1 to " + MAX_COUNT);
        }
        if (above > 0 && kind != IdKind.SEGMENT) {
            throw Check.invalid("only segments can start above a number");
        }
        if (above > 1L << 62) {
            throw Check.invalid("above is too large: want at most 2^62");
        }
        return Stream.generate(() -> one(kind, options, above)).limit(count).toList();
    }

    static ParsedId parse(IdKind kind, String id) {
        ParsedId parsed = switch (kind) {
            case SNOWFLAKE -> parseSnowflake(id, number(id));
            case SEGMENT -> number(id) > 0 ? plain(kind, id, null) : null;
            case TIMESLOT -> parseTimeSlot(id, number(id));
            case SESSION -> parseSession(id);
            case UUID4 -> isUuid(id, 4) ? plain(kind, id, null) : null;
            case UUID7 -> isUuid(id, 7) ? plain(kind, id, UUID.fromString(id).getMostSignificantBits() >>> 16) : null;
        };
        if (parsed == null) {
            throw Check.invalid("\"" + id + "\" is not an ID of the kind " + kind.text());
        }
        return parsed;
    }

    private String one(IdKind kind, Map<String, Object> options, long above) {
        Instant now = Instant.now();
        long millis = now.toEpochMilli();
        List<Object> generator = List.of(kind, options.getOrDefault("space", "conv"), options.getOrDefault("name", "default"));
        return switch (kind) {
            case SNOWFLAKE -> Long.toString(next(generator, (millis - SNOWFLAKE_EPOCH) << 22));
            case SEGMENT -> Long.toString(next(generator, above + 1));
            case TIMESLOT -> {
                long second = Instant.parse(options.getOrDefault("time", now).toString()).getEpochSecond() + SLOT_ZONE;
                yield Long.toString(SLOT_OFFSET + second * 10_000_000 + next(List.of(generator, second), 0) * 200);
            }
            case SESSION -> {
                BigInteger conversation = BigInteger.valueOf(hash((String) options.getOrDefault("conversation", "")));
                String digits = BigInteger.valueOf(next(generator, millis << 12)).shiftLeft(26).or(conversation).toString(32);
                yield ("0".repeat(16 - digits.length()) + digits).toUpperCase(Locale.ROOT).replaceAll(".{4}\\B", "$0-");
            }
            case UUID4 -> UUID.randomUUID().toString();
            case UUID7 -> {
                long tick = next(generator, millis << 12);
                yield new UUID(tick >> 12 << 16 | 0x7000 | tick & 0xFFF, UUID.randomUUID().getLeastSignificantBits()).toString();
            }
        };
    }

    private long next(List<Object> generator, long least) {
        return last.merge(generator, least, (previous, wanted) -> Math.max(previous + 1, wanted));
    }

    /** Hashes a conversation's name to 22 bits with FNV-1a, as the nodes do. */
    private static int hash(String name) {
        int hash = 0x811c9dc5;
        for (byte b : name.getBytes(StandardCharsets.UTF_8)) {
            hash = (hash ^ b & 0xFF) * 0x01000193;
        }
        return (hash ^ hash >>> 22) & 0x3FFFFF;
    }

    /** Returns a negative value if the ID is not a number. */
    private static long number(String id) {
        return id.matches("[0-9]+") && new BigInteger(id).bitLength() < Long.SIZE ? Long.parseLong(id) : -1;
    }

    private static boolean isUuid(String id, int version) {
        return id.matches("(?i)[0-9a-f]{8}-[0-9a-f]{4}-" + version + "[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}");
    }

    private static ParsedId plain(IdKind kind, String id, Long millis) {
        return new ParsedId(kind, id, millis == null ? null : Instant.ofEpochMilli(millis), null, null, null, null, null);
    }

    private static ParsedId parseSnowflake(String id, long number) {
        if (number < 0) {
            return null;
        }
        Instant time = Instant.ofEpochMilli((number >> 22) + SNOWFLAKE_EPOCH);
        return new ParsedId(IdKind.SNOWFLAKE, id, time, number >> 12 & 0x3FF, null, number & 0xFFF, null, null);
    }

    private static ParsedId parseTimeSlot(String id, long number) {
        if (number < SLOT_OFFSET || number % 200 != 0) {
            return null;
        }
        Instant time = Instant.ofEpochSecond((number - SLOT_OFFSET) / 10_000_000 - SLOT_ZONE);
        return new ParsedId(IdKind.TIMESLOT, id, time, null, number / 1_000_000 % 10, number % 1_000_000 / 200, null, null);
    }

    private static ParsedId parseSession(String id) {
        if (!id.matches("[0-9A-V]{4}(-[0-9A-V]{4}){3}")) {
            return null;
        }
        BigInteger bits = new BigInteger(id.replace("-", ""), 32);
        Instant time = Instant.ofEpochMilli(bits.shiftRight(38).longValue());
        long low = bits.longValue();
        return new ParsedId(IdKind.SESSION, id, time, low >> 34 & 0xF, null, low >> 26 & 0xFF, low >> 22 & 0xF, low & 0x3FFFFF);
    }
}
