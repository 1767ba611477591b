import type { Entry } from "./backend.js";
import { UnavailableError } from "./errors.js";
import { type Gate, Ticket } from "./gate.js";
import type { Order, Place } from "./order.js";
import type { Route, Router } from "./router.js";
import type { SetState } from "./setstate.js";
import type { Operation } from "./types.js";
import { hasKeys, writes } from "./wire.js";

export const defaultTimeout = 10_000;

/** The part of a call that goes through one window. The ticket counts its unserved keys. */
interface Share {
  readonly state: SetState;
  readonly gate: Gate;
  readonly ticket: Ticket;
}

/** What the keys of a call share: their room in the windows, and their patience with a Set that is down. */
export class Pass {
  /** The route of each key, and the Router's generation at their lookup. */
  routes: Route[] = [];
  generation = 0;
  readonly #shares: Share[] = [];
  #router: Router | undefined;
  #place: Place | undefined;
  #left = false;
  /** The entries that have been in a down Set, with the node's message. */
  #down: Map<Entry, string> | undefined;
  #givesUp = false;

  constructor(
    private readonly order: Order,
    readonly timeout: number,
    readonly deadline: number,
    /** Starts the call, or fails it as busy. */
    private readonly decide: (admitted: boolean) => void,
  ) {}

  /** Whether the call is waiting behind other calls, and not only for the end of a stall. */
  get queued(): boolean {
    return this.#shares.some(({ gate, ticket }) => gate.queued(ticket) > 0);
  }

  /** A call is admitted whole. It waits only at its fullest window, and takes room in the others as it starts. */
  enter(now: number, router: Router, operation: Operation, space: string, keys: string[]): void {
    this.#router = router;
    this.generation = router.generation;
    if (!hasKeys(operation)) return this.decide(true);
    this.routes = keys.map((key) => router.lookup(space, key));
    this.#divide(operation);
    const fullest = this.#fullest(now);
    if (writes(operation) && (fullest || this.order.blocks(space, keys))) this.#place = this.order.join(space, keys);
    if (fullest) {
      fullest.gate.enqueue(now, fullest.ticket);
      fullest.state.wake();
    } else if (this.#place) {
      // Its room limits how many calls can gather behind an earlier one.
      if (this.#shares.length === 1) this.#takeRoom(now);
      this.#admit(true);
    } else {
      this.#start(now);
    }
  }

  leave(): void {
    this.#left = true;
    this.#shares.forEach(leaveShare);
    if (this.#place) this.order.ready(this.#place, () => {});
  }

  /** A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience. */
  served(entry: Entry): void {
    const share = this.#shares.length > 1 && this.#shareOf(entry.route.state);
    if (share && --share.ticket.keys === 0) leaveShare(share);
    if (this.#givesUp || this.timeout > defaultTimeout || this.#down?.has(entry)) return;
    this.#givesUp = true;
    if (this.#inOneSet) return;
    this.#down?.forEach((message, lost) => lost.fail("unavailable", message, UnavailableError));
  }

  setDown(entry: Entry, message: string): void {
    this.leave();
    this.#down ??= new Map();
    this.#down.set(entry, message);
    if (this.#givesUp && !this.#inOneSet) entry.fail("unavailable", message, UnavailableError);
  }

  /** Whether the current routes put all keys into one Set. Such a call has no healthy part to finish early. */
  get #inOneSet(): boolean {
    const routed = this.routes[0]?.choice !== undefined && this.generation === this.#router?.generation;
    return routed && this.#shares.length === 1;
  }

  #shareOf(state: SetState): Share | undefined {
    return this.#shares.find((share) => share.state === state);
  }

  #divide(operation: Operation): void {
    for (const { state } of this.routes) {
      const share = this.#shareOf(state);
      if (share) {
        share.ticket.keys++;
      } else {
        const ticket = new Ticket(1, this.timeout, this.deadline, (admitted) => this.#admit(admitted));
        this.#shares.push({ state, gate: state.gateOf(operation), ticket });
      }
    }
  }

  #fullest(now: number): Share | undefined {
    let fullest: Share | undefined;
    for (const share of this.#shares) {
      const { state, gate } = share;
      // A Set that is stalled must not hold up the keys of the others.
      if (!gate.full || (this.#shares.length > 1 && (state.down || gate.stalled(now)))) continue;
      if (!fullest || gate.load > fullest.gate.load) fullest = share;
    }
    return fullest;
  }

  #admit(admitted: boolean): void {
    if (!admitted) this.decide(false);
    else if (this.#place) this.order.ready(this.#place, () => this.#start(performance.now()));
    else this.#start(performance.now());
  }

  #start(now: number): void {
    if (this.#left) return;
    this.#takeRoom(now);
    this.decide(true);
  }

  #takeRoom(now: number): void {
    for (const { gate, ticket } of this.#shares) if (ticket.room === 0) gate.take(now, ticket);
  }
}

function leaveShare({ state, gate, ticket }: Share): void {
  gate.leave(ticket);
  state.wake();
}
