package io.github.seqsvr;

import java.util.Optional;

/**
 * The numbers {@code first} to {@link #last()} of a key.
 *
 * @param prev the key's counter before this allocation
 * @param gap the gap that ends directly before {@code first}, if any; it can contain messages
 * @param replayed whether an earlier attempt with the same request ID allocated these numbers; it may be this call's own
 */
public record Allocation(String key, long first, int count, long prev, Optional<Gap> gap, boolean replayed) {
    public long last() {
        return first + count - 1;
    }
}
