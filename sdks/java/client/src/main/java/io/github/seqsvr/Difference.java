package io.github.seqsvr;

import java.util.OptionalLong;

/**
 * How far a reader is behind a key's counter.
 *
 * @param missing how many numbers lie above {@code last}; read whenever this is above 0, even if all lie in gaps
 * @param inGaps how many of the missing numbers lie in gaps; empty if the gaps could not be read.
 *     Gaps may contain issued numbers, so an unread count is exact only if this is 0
 * @param ahead how far {@code last} exceeds the counter; above 0, the reader has confused two keys or clusters
 * @param unused whether the counter is above 0 only because of a restore
 */
public record Difference(String key, long last, long current, long missing, OptionalLong inGaps, long ahead, boolean unused) {}
