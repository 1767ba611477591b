import { congestedFor } from "./budget.js";
import { Latency } from "./latency.js";
import { type Answer, Window } from "./window.js";

/** The most that the time between two replies counts as queueing, in milliseconds. */
const progressGapMax = 100;
/** A call that is unanswered after this time, and after twice the usual delay, waits for a failover. */
const roomHeldFor = 1000;
const stalledAfter = 500;

/** A call's place at a Gate, which owns the mutable fields. */
export class Ticket {
  /** The keys that the call occupies in the window, or 0. */
  room = 0;
  admitted = 0;
  /** The reading of the Gate's busy clock at the call's arrival. */
  arrived = 0;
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

/** Limits the keys in flight, and queues whole calls in order of arrival. It is pure: it is told the time. */
export class Gate {
  readonly window = new Window();
  readonly #service = new Latency();
  readonly #waiting = new Tickets();
  readonly #holding = new Tickets();
  #inFlight = 0;
  /** A clock that runs only while replies arrive, so that it measures queueing and leaves stalls out. */
  #busy = 0;
  #progressed = 0;
  /** The time of the latest reply or, once a call has followed it, of that call. */
  #quietSince = 0;
  #replied = true;
  /** The most patient call that was recently refused, which proves that calls like it do not fit. */
  #missed = { at: -Infinity, timeout: 0 };

  get crowded(): boolean {
    return this.#waiting.first !== undefined;
  }

  /** A delay that answers rarely exceed. */
  get usual(): number {
    return this.#service.bound;
  }

  /** Whether a call must wait. Any room admits a call of any size. */
  get full(): boolean {
    return this.crowded || this.load >= 1;
  }

  get load(): number {
    return this.#inFlight / this.window.limit;
  }

  /** Whether a full window waits for a failover, and not for its turn. */
  stalled(now: number): boolean {
    return now - this.#quietSince >= Math.max(stalledAfter, 2 * this.usual);
  }

  enqueue(now: number, ticket: Ticket): void {
    if (!this.crowded) {
      this.#busy = 0;
      this.#progressed = now;
    }
    ticket.arrived = this.#busy;
    this.#waiting.add(ticket);
  }

  /** Returns the next call whose wait is over, if any. It has room unless it is refused. */
  next(now: number): Ticket | undefined {
    const ticket = this.#waiting.first;
    if (!ticket) return undefined;
    this.window.noteFull(now);
    const stuckSince = now - Math.max(roomHeldFor, 2 * this.usual);
    while (this.#holding.first && this.#holding.first.admitted <= stuckSince) this.leave(this.#holding.first);
    const tooLate = this.#tooLate(now, ticket);
    if (!tooLate && this.#inFlight >= this.window.limit) return undefined;
    this.#waiting.remove(ticket);
    if (!tooLate) {
      this.take(now, ticket);
    } else if (2 * ticket.timeout >= this.#missed.timeout || now - this.#missed.at >= congestedFor) {
      this.#missed = { at: now, timeout: ticket.timeout };
    }
    return ticket;
  }

  /** Frees a call's room or its place in the queue. Further calls do nothing. */
  leave(ticket: Ticket): void {
    ticket.list?.remove(ticket);
    this.#inFlight -= ticket.room;
    ticket.room = 0;
  }

  /** Returns how long a waiting call has been behind other work. */
  queued(ticket: Ticket): number {
    return ticket.list === this.#waiting ? this.#busy - ticket.arrived : 0;
  }

  /** Adapts the window. Call it before the answered calls leave. */
  answered(now: number, answer: Answer): void {
    this.#service.record(now - answer.sent);
    this.window.answered(now, answer, this.#inFlight);
    this.#progress(now);
  }

  refused(now: number, sent: number): void {
    this.window.refused(now, sent, this.#inFlight);
    this.#progress(now);
  }

  /** One large call must not keep small ones waiting, so it takes at most half of the window. */
  take(now: number, ticket: Ticket): void {
    if (this.#replied) this.#quietSince = now;
    this.#replied = false;
    ticket.room = Math.min(ticket.keys, Math.ceil(this.window.limit / 2));
    ticket.admitted = now;
    this.#inFlight += ticket.room;
    this.#holding.add(ticket);
  }

  #progress(now: number): void {
    this.#busy += Math.min(now - this.#progressed, progressGapMax);
    this.#progressed = this.#quietSince = now;
    this.#replied = true;
  }

  #tooLate(now: number, ticket: Ticket): boolean {
    if (ticket.timeout <= 2 * this.#missed.timeout && now - this.#missed.at < congestedFor) {
      // In a surge, all calls start with just this much time, so it needs a wide margin.
      return ticket.deadline - now < Math.min(Math.max(3 * this.usual, ticket.timeout / 4), ticket.timeout * 0.75);
    }
    const needed = Math.max(this.usual, ticket.timeout / 10);
    // A call that has lost its time in a stall, and not in the queue, keeps its chance.
    const queued = this.queued(ticket);
    return queued > 0 && ticket.deadline - now < Math.min(needed, 2 * queued);
  }
}
