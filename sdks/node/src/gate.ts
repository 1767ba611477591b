import { congestedFor } from "./limit.js";
import { List, type Listed } from "./list.js";

/** A call that waits for a decision. */
export interface Applicant {
  /** Starts the call, or fails it as busy. */
  decide(admitted: boolean): void;
}

/** A call's place at a Gate, which owns the mutable fields. */
export class Ticket implements Listed<Ticket> {
  /** The keys that the call occupies in the window, or 0. */
  room = 0;
  admitted = 0;
  list: List<Ticket> | undefined;
  before: Ticket | undefined;
  after: Ticket | undefined;

  constructor(
    public keys: number,
    readonly timeout: number,
    readonly deadline: number,
    readonly holder: Applicant,
  ) {}
}

/** Counts the keys in flight of either small or large calls, and queues those calls in order of arrival. */
export class Gate {
  inFlight = 0;
  readonly waiting = new List<Ticket>();
  readonly #holding = new List<Ticket>();
  /** The most patient call that was recently refused, which proves that calls like it do not fit. */
  #refused = { at: -Infinity, timeout: 0 };

  take(now: number, ticket: Ticket): void {
    ticket.room = ticket.keys;
    ticket.admitted = now;
    this.inFlight += ticket.room;
    this.#holding.add(ticket);
  }

  /** Frees all of a call's room but that of the given keys. With 0, the call also leaves the line. */
  keep(ticket: Ticket, keys: number): void {
    if (keys === 0) ticket.list?.remove(ticket);
    this.inFlight -= ticket.room - keys;
    ticket.room = keys;
  }

  /** Frees the room of the calls that were admitted up to the given time. */
  expire(admitted: number): void {
    while (this.#holding.first && this.#holding.first.admitted <= admitted) this.keep(this.#holding.first, 0);
  }

  /** Decides whether to refuse a waiting call, because it would probably miss its deadline after the service time. */
  refuses(now: number, { timeout, deadline }: Ticket, service: number): boolean {
    const left = deadline - now;
    const surge = now - this.#refused.at < congestedFor;
    // A call that has hardly waited keeps its chance, so that the delay goes on being measured.
    let margin = Math.min(Math.max(service, timeout / 10), 2 * (timeout - left));
    if (surge && timeout <= 2 * this.#refused.timeout) {
      // In a surge, all calls start with just this much time, so the margin must be wide.
      margin = Math.min(Math.max(3 * service, timeout / 4), timeout * 0.75);
    }
    if (left < margin && (!surge || 2 * timeout >= this.#refused.timeout)) this.#refused = { at: now, timeout };
    return left < margin;
  }
}
