import { UnavailableError } from "./errors.js";
import { Ticket } from "./gate.js";
import type { Order, Place } from "./order.js";
import type { Route, Router } from "./router.js";
import type { Operation } from "./types.js";
import { largeCall, type Window } from "./window.js";
import { hasKeys, writes } from "./wire.js";

export const defaultTimeout = 10_000;

/** The part of a call that goes through one window. */
interface Share {
  readonly window: Window;
  readonly ticket: Ticket;
}

/** One key of a call. */
interface Part {
  fail(kind: string, message: string, type: typeof UnavailableError): void;
}

/** What the keys of a call share: their room in the windows, and their patience with a Set that is down. */
export class Reservation {
  /** The route of each key, and the Router's generation at their lookup. */
  routes: Route[] = [];
  generation = 0;
  readonly #shares: Share[] = [];
  #router: Router | undefined;
  #place: Place | undefined;
  #waitsAt: Window | undefined;
  #left = false;
  /** The entries that have been in a down Set, with the node's message. */
  #down: Map<Part, string> | undefined;
  #givesUp = false;

  constructor(
    private readonly order: Order,
    readonly timeout: number,
    readonly deadline: number,
    /** Starts the call, or fails it as busy. */
    private readonly decide: (admitted: boolean) => void,
  ) {}

  /** A call is admitted whole. It waits only at its fullest window, and takes room in the others as it starts. */
  enter(now: number, router: Router, operation: Operation, space: string, keys: string[]): void {
    this.#router = router;
    this.generation = router.generation;
    if (!hasKeys(operation)) return this.decide(true);
    this.routes = keys.map((key) => router.lookup(space, key));
    const fullest = this.#divide(now, operation);
    if (writes(operation)) {
      // Under the same routes, two calls with one window each meet at one gate, if both are small or both large.
      const kind = this.#shares.length > 1 ? undefined : 2 * this.generation + Number(keys.length > largeCall);
      this.#place = this.order.join(kind, space, keys, fullest !== undefined);
    }
    this.#waitsAt = fullest?.window;
    if (fullest) return fullest.window.wait(fullest.ticket);
    // The room of a call that follows an earlier write limits how many such calls can gather.
    if (this.#shares.length === 1) this.#takeRoom(now);
    this.#admit(true);
  }

  /** Reports whether a call that has run out of time was waiting at a congested window, and so is refused. */
  refusedAtDeadline(now: number): boolean {
    if (!this.#waitsAt?.limit.congested(now)) return false;
    this.#waitsAt.limit.missed = now;
    return true;
  }

  /** Frees the room of one key, so that a call which waits for its last key does not hold up other calls. */
  release(window: Window | undefined): void {
    const ticket = this.#shares.find((share) => share.window === window)?.ticket;
    if (ticket && ticket.room > 0) window?.keep(ticket, ticket.room - 1);
  }

  leave(): void {
    this.#left = true;
    for (const { window, ticket } of this.#shares) window.keep(ticket, 0);
    if (this.#place) this.order.ready(this.#place, () => {});
  }

  /** A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience. */
  served(entry: Part): void {
    if (this.#givesUp || this.timeout > defaultTimeout || this.#down?.has(entry)) return;
    this.#givesUp = true;
    if (this.#inOneSet) return;
    this.#down?.forEach((message, lost) => lost.fail("unavailable", message, UnavailableError));
  }

  setDown(entry: Part, message: string): void {
    this.#down ??= new Map();
    this.#down.set(entry, message);
    if (this.#givesUp && !this.#inOneSet) entry.fail("unavailable", message, UnavailableError);
  }

  /** Whether the current routes put all keys into one Set. Such a call has no healthy part to finish early. */
  get #inOneSet(): boolean {
    const routed = this.routes[0]?.choice !== undefined && this.generation === this.#router?.generation;
    return routed && this.#shares.length === 1;
  }

  /** Divides the keys among their windows, and returns the share for which the call must wait, if any. */
  #divide(now: number, operation: Operation): Share | undefined {
    for (const { state, exact } of this.routes) {
      const window = state.windowOf(operation, exact);
      const share = this.#shares.find((known) => known.window === window);
      if (share) share.ticket.keys++;
      else this.#shares.push({ window, ticket: new Ticket(1, this.timeout, this.deadline, (ok) => this.#admit(ok)) });
    }
    const pressure = (share?: Share) => share?.window.pressure(share.ticket) ?? 0;
    const awaited = (share: Share) => this.#shares.length === 1 || !share.window.limit.silent(now);
    let fullest: Share | undefined;
    for (const share of this.#shares) if (pressure(share) > pressure(fullest) && awaited(share)) fullest = share;
    return fullest;
  }

  #admit(admitted: boolean): void {
    this.#waitsAt = undefined;
    if (!admitted) this.decide(false);
    else if (this.#place) this.order.ready(this.#place, () => this.#start());
    else this.#start();
  }

  #start(): void {
    if (this.#left) return;
    this.#takeRoom(performance.now());
    this.decide(true);
  }

  #takeRoom(now: number): void {
    for (const { window, ticket } of this.#shares) if (ticket.room === 0) window.take(now, ticket);
  }
}
