package io.github.seqsvr;

import java.time.Instant;

/** An ID and its fields. A field is null if the ID's kind does not have it. */
public record ParsedId(
        IdKind kind, String id, Instant time, Long worker, Long node, Long sequence, Long conversationType, Long conversation) {}
