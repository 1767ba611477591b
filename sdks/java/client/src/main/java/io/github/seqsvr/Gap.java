package io.github.seqsvr;

/**
 * A range of skipped numbers. Both ends are inclusive.
 *
 * @param cause why they were skipped; empty in an {@link Allocation}
 */
public record Gap(long from, long to, String cause) {}
