package io.github.seqsvr;

import java.time.Duration;
import java.util.Collection;
import java.util.HashSet;
import java.util.Set;

/** Checks of arguments that could spoil a request shared with other callers. The servers check the rest. */
final class Check {
    private static final int MAX_TEXT_BYTES = 4096;
    /** Nodes refuse names above 128 bytes. Above this size they also shorten the key in their errors. */
    private static final int MAX_KEY_BYTES = 256;
    private static final Duration MAX_DURATION = Duration.ofDays(1);

    private Check() {}

    static RefusedException invalid(String message) {
        return new RefusedException("invalid_argument", message);
    }

    static String text(String what, String text) {
        return text(what, text, MAX_TEXT_BYTES);
    }

    /** Under one request ID, a key's second entry would count as a retry of its first. */
    static void distinct(Collection<String> keys) {
        Set<String> seen = new HashSet<>();
        for (String key : keys) {
            if (key != null && !seen.add(key)) {
                throw invalid("key \"" + key.substring(0, Math.min(key.length(), 160))
                        + "\" appears twice with one request ID: list it once, or make a call with its own ID for each");
            }
        }
    }

    static String key(String key) {
        return text("the key (1 to 128 bytes)", key, MAX_KEY_BYTES);
    }

    static String text(String what, String text, int maxBytes) {
        if (text == null || text.isEmpty()) {
            throw invalid(what + " is null or empty");
        }
        int bytes = 0;
        int at = 0;
        while (at < text.length()) {
            int point = text.codePointAt(at);
            if (point >= Character.MIN_SURROGATE && point <= Character.MAX_SURROGATE) {
                throw invalid(what + " has an unpaired surrogate: want valid Unicode");
            }
            at += Character.charCount(point);
            bytes += utf8Length(point);
            if (bytes > maxBytes) {
                throw invalid(what + " is too long");
            }
        }
        return text;
    }

    static long number(String what, Long value) {
        if (value == null || value < 0) {
            throw invalid(what + " is " + value + ": want an integer from 0 to 2^63-1");
        }
        return value;
    }

    static int count(int count) {
        if (count < 1) {
            throw invalid("count is " + count + ": want an integer from 1 to the server's limit");
        }
        return count;
    }

    /** Returns the milliseconds, rounded up and capped so that no calculation with them overflows. */
    static int millis(String what, Duration duration) {
        if (duration.isNegative() || duration.isZero()) {
            throw invalid(what + " is " + duration + ": want a positive duration");
        }
        Duration capped = duration.compareTo(MAX_DURATION) > 0 ? MAX_DURATION : duration;
        return (int) capped.plusNanos(999_999).toMillis();
    }

    private static int utf8Length(int point) {
        if (point < 0x800) {
            return point < 0x80 ? 1 : 2;
        }
        return point < 0x10000 ? 3 : 4;
    }
}
