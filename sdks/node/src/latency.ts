/** Estimates how long a reply may take, as TCP does (RFC 6298). Times are in milliseconds. */
export class Latency {
  mean = 0;
  #deviation = 0;

  /** With `trustsFirst`, the first sample counts in full. Otherwise the estimate rises slowly from 0. */
  constructor(private trustsFirst = false) {}

  record(sample: number): void {
    this.#deviation += (Math.abs(sample - this.mean) - this.#deviation) / (this.trustsFirst ? 2 : 4);
    this.mean += (sample - this.mean) / (this.trustsFirst ? 1 : 8);
    this.trustsFirst = false;
  }

  /** The margin is at least half of the mean, because steady replies shrink the deviation to nothing. */
  get bound(): number {
    return this.mean + Math.max(4 * this.#deviation, this.mean / 2);
  }
}
