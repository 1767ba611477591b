import { lookup, type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";

/** The addresses of one host name, which may belong to different nodes. */
export class Addresses {
  /** The addresses of the latest lookup, each with the time of its last failure, or 0. */
  #failedAt = new Map<string, number>();

  get several(): boolean {
    return this.#failedAt.size > 1;
  }

  failed(address: string): void {
    if (this.#failedAt.has(address)) this.#failedAt.set(address, performance.now());
  }

  /** Returns a resolver that lists the addresses that failed last at the end, and reports the first. */
  resolver(chosen: (address: string) => void): LookupFunction {
    return (hostname, options, callback) => {
      lookup(hostname, { ...options, all: true }, (error, found) => {
        const ordered = error ? [] : this.#order(found);
        const first = ordered[0];
        if (!first) return callback(error, []);
        chosen(first.address);
        if (options.all) callback(null, ordered);
        else callback(null, first.address, first.family);
      });
    };
  }

  #order(found: LookupAddress[]): LookupAddress[] {
    const failedAt = ({ address }: LookupAddress) => this.#failedAt.get(address) ?? 0;
    this.#failedAt = new Map(found.map((entry) => [entry.address, failedAt(entry)]));
    return found.toSorted((a, b) => failedAt(a) - failedAt(b));
  }
}
