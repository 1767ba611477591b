import { Budget } from "./budget.js";
import type { Operation } from "./types.js";
import { Window } from "./window.js";
import { writes } from "./wire.js";

// Times are in milliseconds.
const suspectAfter = 1000;
const suspectEvery = 5000;

/** What the client has learned about how much it may send to one Set. Keys without a route share one. */
export class SetState {
  readonly budget = new Budget();
  /** Whether a node has reported the Set as down since it last served a key. */
  down = false;
  /** The requests under way, which the Dispatcher counts. */
  requests = 0;
  readonly #ordinary = new Window();
  readonly #exact = new Window();
  readonly #reads = new Window();
  #served = -Infinity;
  #suspected = -Infinity;

  /** The delays of the three kinds of calls differ by orders of magnitude, so each has its own window. */
  windowOf(operation: Operation, exact: boolean): Window {
    if (!writes(operation)) return this.#reads;
    return exact ? this.#exact : this.#ordinary;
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
  suspectsNode(now: number): boolean {
    if (now - this.#served < suspectAfter || now - this.#suspected < suspectEvery) return false;
    this.#suspected = now;
    return true;
  }
}
