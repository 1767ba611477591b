import { congestedFor } from "./limit.js";

/** A call's place at a Gate, which owns the mutable fields. */
export class Ticket {
  /** The keys that the call occupies in the window, or 0. */
  room = 0;
  admitted = 0;
  list: Tickets | undefined;
  before: Ticket | undefined;
  after: Ticket | undefined;

  constructor(
    public keys: number,
    readonly timeout: number,
    readonly deadline: number,
    /** Starts the call, or fails it as busy. */
    readonly decide: (admitted: boolean) => void,
  ) {}
}

/** A linked list, because a Set is slow to find its first item after many deletions. */
class Tickets {
  first: Ticket | undefined;
  #last: Ticket | undefined;

  add(ticket: Ticket): void {
    ticket.list = this;
    ticket.before = this.#last;
    if (this.#last) this.#last.after = ticket;
    else this.first = ticket;
    this.#last = ticket;
  }

  remove(ticket: Ticket): void {
    if (ticket.before) ticket.before.after = ticket.after;
    else this.first = ticket.after;
    if (ticket.after) ticket.after.before = ticket.before;
    else this.#last = ticket.before;
    ticket.list = ticket.before = ticket.after = undefined;
  }
}

/** Counts the keys in flight of either small or large calls, and queues those calls in order of arrival. */
export class Gate {
  inFlight = 0;
  readonly waiting = new Tickets();
  readonly #holding = new Tickets();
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
