package io.github.seqsvr;

/**
 * A range of numbers that may never have been issued. Both ends are inclusive. A gap can also contain
 * issued numbers and their messages, so readers must read through it.
 *
 * @param cause why the gap was declared; empty in an {@link Allocation}
 */
public record Gap(long from, long to, String cause) {}
