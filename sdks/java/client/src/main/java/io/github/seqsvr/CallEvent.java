package io.github.seqsvr;

import java.time.Duration;
import java.util.Optional;

/**
 * A finished call, for tracing and metrics.
 *
 * @param operation alloc, current, diff, gaps, advance, new_ids or parse_id
 * @param space empty for the ID operations
 * @param attempts the most attempts that any key took
 * @param error the error of the first key that failed
 */
public record CallEvent(
        String operation, String space, int keys, Duration duration, int attempts, Optional<SeqsvrException> error) {}
