const reserve = 20;
const perSecond = 2;
const perReply = 0.1;
/** How long a node's report of congestion holds, in milliseconds. */
export const congestedFor = 1000;

/**
 * Limits the requests that the client adds because the cluster is slow or busy: second attempts, prompt
 * retries and route polls. Its reserve covers a failover. While a node reports congestion, it pays only for a
 * second attempt after a silence that congestion cannot explain.
 */
export class Budget {
  #spent = 0;
  #refilled = -Infinity;
  #congested = -Infinity;

  freeze(now: number): void {
    this.#congested = now;
  }

  frozen(now: number): boolean {
    return now - this.#congested < congestedFor;
  }

  /** Records an answered request. */
  earn(): void {
    this.#spent = Math.max(this.#spent - perReply, 0);
  }

  /** Reports whether one more request may be sent, and if so counts it. */
  spend(now: number, evenIfFrozen = false): boolean {
    this.#refill(now);
    if (this.#spent + 1 > reserve || (this.frozen(now) && !evenIfFrozen)) return false;
    this.#spent++;
    return true;
  }

  /** Like `spend`, but leaves half of the reserve to second attempts, which a failover needs. */
  spendSpare(now: number): boolean {
    this.#refill(now);
    return this.#spent + 1 <= reserve / 2 && this.spend(now);
  }

  #refill(now: number): void {
    this.#spent = Math.max(this.#spent - ((now - this.#refilled) / 1000) * perSecond, 0);
    this.#refilled = now;
  }
}
