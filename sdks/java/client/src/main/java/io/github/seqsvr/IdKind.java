package io.github.seqsvr;

import java.util.Locale;

/** The kinds of globally unique IDs. */
public enum IdKind {
    SNOWFLAKE, SEGMENT, TIMESLOT, SESSION, UUID4, UUID7;

    String text() {
        return name().toLowerCase(Locale.ROOT);
    }
}
