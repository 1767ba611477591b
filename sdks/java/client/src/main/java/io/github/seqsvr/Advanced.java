package io.github.seqsvr;

/** A key's counter before and after an advance. */
public record Advanced(String key, long before, long current, boolean raised) {}
