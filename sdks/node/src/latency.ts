/** Estimates how long a reply may take, as TCP does (RFC 6298). Times are in milliseconds. */
export class Latency {
  mean = 0;
  #deviation = 0;

  /** Takes a first sample at its full weight. Without it, the estimate rises slowly from 0. */
  start(sample: number): void {
    this.mean = sample;
    this.#deviation = sample / 2;
  }

  record(sample: number): void {
    this.#deviation += (Math.abs(sample - this.mean) - this.#deviation) / 4;
    this.mean += (sample - this.mean) / 8;
  }

  /** The margin is at least half of the mean, because steady replies shrink the deviation to nothing. */
  get bound(): number {
    return this.mean + Math.max(4 * this.#deviation, this.mean / 2);
  }
}
