package io.github.seqsvr;

/** Estimates how long a reply may take, as TCP does (RFC 6298). Times are in milliseconds. */
final class Latency {
    private double mean;
    private double deviation;

    /** Takes a first sample at its full weight. Without it, the estimate rises slowly from 0. */
    synchronized void start(double sample) {
        mean = sample;
        deviation = sample / 2;
    }

    synchronized double mean() {
        return mean;
    }

    synchronized void record(double sample) {
        deviation += (Math.abs(sample - mean) - deviation) / 4;
        mean += (sample - mean) / 8;
    }

    /** The margin is at least half of the mean, because steady replies shrink the deviation to nothing. */
    synchronized long bound() {
        return Math.round(mean + Math.max(4 * deviation, mean / 2));
    }
}
