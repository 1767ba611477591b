package io.github.seqsvr;

/** Estimates how long a reply may take, as TCP does (RFC 6298). Times are in milliseconds. */
final class Latency {
    volatile double mean;
    private double deviation;
    private boolean trustsFirst;

    /** With {@code trustsFirst}, the first sample counts in full. Otherwise the estimate rises slowly from 0. */
    Latency(boolean trustsFirst) {
        this.trustsFirst = trustsFirst;
    }

    synchronized void record(double sample) {
        deviation += (Math.abs(sample - mean) - deviation) / (trustsFirst ? 2 : 4);
        mean += (sample - mean) / (trustsFirst ? 1 : 8);
        trustsFirst = false;
    }

    /** The margin is at least half of the mean, because steady replies shrink the deviation to nothing. */
    synchronized long bound() {
        return Math.round(mean + Math.max(4 * deviation, mean / 2));
    }
}
