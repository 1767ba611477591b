package io.github.seqsvr;

import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The headers Seqsvr-Congested, Server-Timing and Seqsvr-Routes of a reply. A malformed one counts as absent,
 * because a hint must not fail the reply.
 *
 * @param nodeNanos the time that the node has reported, or 0
 * @param set "" if the reply names no routes
 */
record Hints(boolean congested, long nodeNanos, long mapVersion, String set, long setVersion, String preferred) {
    static final Hints NONE = new Hints(false, 0, 0, "", 0, "");

    private static final Pattern DURATION = Pattern.compile("(?i)dur\\s*=\\s*(\"?)(\\d{1,12}(?:\\.\\d+)?)\\1");

    static Hints of(Connection connection) {
        boolean congested = connection.header("seqsvr-congested").equals("1");
        long nodeNanos = nodeNanos(connection.header("server-timing"));
        String[] fields = connection.header("seqsvr-routes").split(" ");
        try {
            if (fields.length >= 3) {
                String preferred = fields.length > 3 ? fields[3] : "";
                long setVersion = Long.parseLong(fields[2]);
                return new Hints(congested, nodeNanos, Long.parseLong(fields[0]), fields[1], setVersion, preferred);
            }
        } catch (NumberFormatException _) {
            // The other hints still count.
        }
        return new Hints(congested, nodeNanos, 0, "", 0, "");
    }

    /** Reads the metric named seqsvr. Proxies may have added metrics of their own. */
    static long nodeNanos(String serverTiming) {
        if (serverTiming.isEmpty()) {
            return 0;
        }
        for (String metric : split(serverTiming, ',')) {
            List<String> parts = split(metric, ';');
            if (!parts.getFirst().equals("seqsvr")) {
                continue;
            }
            for (String parameter : parts) {
                Matcher millis = DURATION.matcher(parameter);
                if (millis.matches()) {
                    return Math.round(Double.parseDouble(millis.group(2)) * 1e6);
                }
            }
        }
        return 0;
    }

    /** Splits at the separators that are outside quoted strings. */
    private static List<String> split(String text, char separator) {
        List<String> parts = new ArrayList<>();
        boolean quoted = false;
        int start = 0;
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            if (quoted && c == '\\') {
                i++;
            } else if (c == '"') {
                quoted = !quoted;
            } else if (c == separator && !quoted) {
                parts.add(text.substring(start, i).strip());
                start = i + 1;
            }
        }
        parts.add(text.substring(start).strip());
        return parts;
    }
}
