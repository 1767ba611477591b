import { congestedFor } from "./limit.js";

const reserve = 20;
const perSecond = 2;
const perReply = 0.1;

/**
 * Limits the requests that the client adds because the cluster is slow or busy: second attempts, prompt
 * retries and route polls. Its reserve covers a failover. While a node reports congestion, it pays for none.
 */
export class Budget {
  #spent = 0;
  #refilled = -Infinity;
  #congested = -Infinity;

  freeze(now: number): void {
    this.#congested = now;
  }

  thaw(): void {
    this.#congested = -Infinity;
  }

  /** Records an answered request. */
  earn(): void {
    this.#spent = Math.max(this.#spent - perReply, 0);
  }

  /** Reports whether one more request may be sent, and if so counts it. */
  spend(now: number): boolean {
    return this.#spendUpTo(reserve, now);
  }

  /** Like `spend`, but leaves half of the reserve to second attempts, which a failover needs. */
  spendSpare(now: number): boolean {
    return this.#spendUpTo(reserve / 2, now);
  }

  #spendUpTo(limit: number, now: number): boolean {
    this.#spent = Math.max(this.#spent - ((now - this.#refilled) / 1000) * perSecond, 0);
    this.#refilled = now;
    if (this.#spent + 1 > limit || now - this.#congested < congestedFor) return false;
    this.#spent++;
    return true;
  }
}
