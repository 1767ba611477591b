import type { Entry } from "./backend.js";
import { UnavailableError } from "./errors.js";
import type { Gate, Ticket } from "./gate.js";
import type { SetState } from "./setstate.js";

export const defaultTimeout = 10_000;

/** What the keys of a call share: their room in a window, and their patience with a Set that is down. */
export class Pass {
  /** The entries that have been in a down Set, with the node's message. */
  #down: Map<Entry, string> | undefined;
  #givesUp = false;

  constructor(
    readonly state: SetState,
    readonly gate: Gate | undefined,
    readonly ticket: Ticket,
  ) {}

  /** Whether the call is waiting behind other calls, and not only for the end of a stall. */
  get queued(): boolean {
    return this.gate !== undefined && this.gate.queued(this.ticket) > 0;
  }

  enter(now: number): void {
    if (!this.gate || this.gate.tryTake(now, this.ticket)) {
      this.ticket.decide(true);
    } else {
      this.gate.enqueue(now, this.ticket);
      this.state.wake();
    }
  }

  leave(): void {
    this.gate?.leave(this.ticket);
    this.state.wake();
  }

  /** A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience. */
  served(entry: Entry): void {
    if (this.#givesUp || this.ticket.timeout > defaultTimeout || this.#down?.has(entry)) return;
    this.#givesUp = true;
    this.#down?.forEach((message, lost) => lost.fail("unavailable", message, UnavailableError));
  }

  setDown(entry: Entry, message: string): void {
    this.leave();
    this.#down ??= new Map();
    this.#down.set(entry, message);
    if (this.#givesUp) entry.fail("unavailable", message, UnavailableError);
  }
}
