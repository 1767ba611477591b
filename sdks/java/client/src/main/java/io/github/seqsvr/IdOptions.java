package io.github.seqsvr;

import java.time.Instant;
import java.util.HashMap;
import java.util.Map;

/** What IDs to generate. It is immutable: each method returns a changed copy. */
public final class IdOptions {
    final Map<String, Object> fields;

    private IdOptions(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** Asks for up to 10,000 IDs. */
    public static IdOptions count(int count) {
        return new IdOptions(Map.of("count", Check.count(count)));
    }

    /** Names the generator. IDs are unique within one kind, space and name. */
    public IdOptions name(String name) {
        return with("name", Check.text("the name", name));
    }

    /** Sets the space of names that holds the generator's counters. The default is conv. */
    public IdOptions space(String space) {
        return with("space", Check.text("the space name", space));
    }

    /** Sets the message's time, for {@link IdKind#TIMESLOT}. The default is now. */
    public IdOptions time(Instant time) {
        return with("time", time.toString());
    }

    /** Sets the message's conversation, for {@link IdKind#SESSION}. */
    public IdOptions conversation(String conversation) {
        return with("conversation", Check.text("the conversation", conversation));
    }

    /** Makes IDs of {@link IdKind#SEGMENT} greater than this one. */
    public IdOptions above(long above) {
        return with("above", Check.number("above", above));
    }

    private IdOptions with(String name, Object value) {
        Map<String, Object> copy = new HashMap<>(fields);
        copy.put(name, value);
        return new IdOptions(copy);
    }
}
