import { Budget } from "./budget.js";
import { Gate } from "./gate.js";
import type { Operation } from "./types.js";
import { writes } from "./wire.js";

/** How often waiting calls are reviewed while no reply arrives. Times are in milliseconds. */
const reviewEvery = 50;
const doubtAfter = 1000;
const doubtEvery = 5000;

/** What the client has learned about how much it may send to one Set. Keys without a route share one. */
export class SetState {
  readonly budget = new Budget();
  /** Whether a node has reported the Set as down since it last served a key. */
  down = false;
  /** The requests under way, which the Dispatcher counts. */
  requests = 0;
  readonly #allocations = new Gate();
  readonly #reads = new Gate();
  #woken = false;
  #timer: NodeJS.Timeout | undefined;
  #served = -Infinity;
  #doubted = -Infinity;

  gateOf(operation: Operation): Gate {
    return writes(operation) ? this.#allocations : this.#reads;
  }

  /** Records a reply that has served a key. */
  served(now: number): void {
    this.#served = now;
    this.down = false;
    this.budget.earn();
  }

  /**
   * Reports whether to ask another node about a Set that is said to be down. A node that is cut off
   * says so of every Set, and differs from a healthy one only in that it serves nothing.
   */
  doubtsNode(now: number): boolean {
    if (now - this.#served < doubtAfter || now - this.#doubted < doubtEvery) return false;
    this.#doubted = now;
    return true;
  }

  /** Reviews the waiting calls soon. No call starts while another one is being settled. */
  wake(): void {
    if (this.#woken || !this.#crowded) return;
    this.#woken = true;
    queueMicrotask(() => this.#admit());
  }

  get #crowded(): boolean {
    return this.#allocations.crowded || this.#reads.crowded;
  }

  #admit(): void {
    this.#woken = false;
    const now = performance.now();
    for (const gate of [this.#allocations, this.#reads]) {
      for (let ticket = gate.next(now); ticket; ticket = gate.next(now)) ticket.decide(ticket.room > 0);
    }
    clearTimeout(this.#timer);
    // The calls' own timers keep the process alive.
    if (this.#crowded) this.#timer = setTimeout(() => this.wake(), reviewEvery).unref();
  }
}
