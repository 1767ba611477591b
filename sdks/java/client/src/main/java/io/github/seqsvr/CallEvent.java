package io.github.seqsvr;

import java.time.Duration;
import java.util.Optional;

/**
 * A finished call, for tracing and metrics. The last three components describe the key that finished last.
 *
 * @param operation alloc, current, diff, gaps, advance, new_ids or parse_id
 * @param space empty for the ID operations
 * @param attempts the most attempts that any key took
 * @param error the error of the first key that failed
 * @param node the HOST:PORT of the key's last attempt, or empty if nothing was sent
 * @param queued the time until the key's first request was written, which includes connecting, or the whole
 *     duration if it never was
 * @param nodeTime the time that this node reported in its last reply for the key, or zero. Nodes report 10 ms or more.
 */
public record CallEvent(String operation, String space, int keys, Duration duration, int attempts,
        Optional<SeqsvrException> error, String node, Duration queued, Duration nodeTime) {}
