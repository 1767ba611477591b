package io.github.seqsvr;

import java.time.Instant;
import java.util.Locale;
import java.util.Optional;
import java.util.OptionalLong;

/** The operations of the HTTP API, and how their results are read. */
enum Operation {
    ALLOC, CURRENT, DIFF, GAPS, ADVANCE, NEW_IDS, PARSE_ID, READY;

    final String text = name().toLowerCase(Locale.ROOT);

    boolean hasKeys() {
        return this != NEW_IDS && this != PARSE_ID && this != READY;
    }

    boolean writes() {
        return this == ALLOC || this == ADVANCE;
    }

    String method() {
        return this == PARSE_ID || this == READY ? "GET" : "POST";
    }

    String path(String key) {
        if (this == READY) {
            return "/readyz";
        }
        return hasKeys() ? "/v1/" + text + "?numbers=number" : "/v1/ids/" + key;
    }

    Object decode(Json r) {
        return switch (this) {
            case ALLOC -> new Allocation(r.text("key"), r.number("first"), Math.toIntExact(r.number("count")), r.number("prev"),
                    r.has("hole") ? Optional.of(gap(r.object("hole"))) : Optional.empty(), r.flag("replayed"));
            case CURRENT -> r.number("current");
            case DIFF -> new Difference(r.text("key"), r.number("last"), r.number("current"), r.number("missing"),
                    r.number("in_holes") < 0 ? OptionalLong.empty() : OptionalLong.of(r.number("in_holes")),
                    r.has("ahead") ? r.number("ahead") : 0, r.flag("unused"));
            case GAPS -> r.list("gaps", Json.class).stream().map(Operation::gap).toList();
            case ADVANCE -> new Advanced(r.text("key"), r.number("before"), r.number("current"), r.flag("raised"));
            case NEW_IDS -> r.list("ids", Json.class).stream().map(id -> id.text("id")).toList();
            case PARSE_ID -> new ParsedId(IdKind.valueOf(r.text("kind").toUpperCase(Locale.ROOT)), r.text("id"),
                    r.has("time") ? Instant.parse(r.text("time")) : null, r.numberOrNull("worker"), r.numberOrNull("node"),
                    r.numberOrNull("sequence"), r.numberOrNull("conversation_type"), r.numberOrNull("conversation"));
            case READY -> true;
        };
    }

    private static Gap gap(Json r) {
        return new Gap(r.number("from"), r.number("to"), r.has("cause") ? r.text("cause") : "");
    }
}
