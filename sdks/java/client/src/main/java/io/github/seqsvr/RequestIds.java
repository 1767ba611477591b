package io.github.seqsvr;

import java.util.HexFormat;
import java.util.UUID;

/**
 * Generates request IDs. The stores keep IDs with this prefix apart, so that they never push out the
 * application's own. Version 8 promises that the last four digits count up. The stores can then tell
 * that they may have evicted an ID, and refuse it instead of allocating again.
 */
final class RequestIds {
    private static final int RUN_LENGTH = 0x10000;

    private static String run;
    private static int next = RUN_LENGTH;

    private RequestIds() {}

    static synchronized String next() {
        if (next == RUN_LENGTH) {
            run = "e55e951d-007a-8" + UUID.randomUUID().toString().substring(15, 32);
            next = 0;
        }
        return run + HexFormat.of().toHexDigits((short) next++);
    }
}
