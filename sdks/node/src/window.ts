import { performance, setTimeout } from "./clock.js";
import { Gate, type Ticket } from "./gate.js";
import { Latency } from "./latency.js";
import { type Answer, Limit, targetDelay } from "./limit.js";

// sdks/DESIGN.md gives the reasons for these constants. Times are in milliseconds.
export const largeCall = 128;
const reviewEvery = 25;
const roomHeldFor = 500;

/** Limits the keys in flight to a Set, as its Limit decides. It refuses a call only while it is congested. */
export class Window {
  readonly limit = new Limit();
  readonly latency = new Latency(true);
  /** Small and large calls wait apart, and each kind may fill the limit, so neither holds up the other. */
  readonly #small = new Gate();
  readonly #large = new Gate();
  #woken = false;
  #reviewing = false;

  /** Returns 0 if a call finds room, and otherwise a number that is higher for a fuller window. */
  pressure(ticket: Ticket): number {
    const { waiting, inFlight } = this.#gateOf(ticket);
    return waiting.first || inFlight >= this.limit.keys ? 1 + inFlight / this.limit.keys : 0;
  }

  /** Occupies room even if the window is full. */
  take(now: number, ticket: Ticket): void {
    this.#gateOf(ticket).take(now, ticket);
  }

  wait(ticket: Ticket): void {
    this.#gateOf(ticket).waiting.add(ticket);
    this.#wake();
    this.#scheduleReview(0);
  }

  /** Shrinks a call's share of the window to the given number of keys. With 0, the call also stops waiting. */
  keep(ticket: Ticket, keys: number): void {
    this.#gateOf(ticket).keep(ticket, keys);
    this.#wake();
  }

  /** Adapts the limit. Call it before the answered keys leave their room. */
  answered(now: number, answer: Answer): void {
    if (answer.keys > 0) this.latency.record(now - answer.sent);
    this.limit.answered(now, answer, this.#inFlight);
    this.#wake();
  }

  refused(now: number, sent: number): void {
    this.limit.refused(now, sent, this.#inFlight);
  }

  /**
   * Returns how much time a key must have left to be worth sending. Only in a congested Set does a late
   * attempt take the place of one with better chances. Fresh keys are sent, and go on measuring the delay.
   */
  timeNeeded(now: number, timeout: number): number {
    return this.limit.congested(now) ? Math.min(this.latency.mean + 2 * targetDelay, timeout / 2) : -Infinity;
  }

  /** Starts waiting calls while there is room, and refuses those that are too late. */
  admit(now: number): void {
    this.#woken = false;
    for (const gate of [this.#small, this.#large]) {
      // A call that is unanswered for so long waits for a failover, and does not load the Set.
      gate.expire(now - Math.max(roomHeldFor, 2 * this.latency.bound));
      for (let ticket = gate.waiting.first; ticket; ticket = gate.waiting.first) {
        const refused = this.limit.congested(now) && gate.refuses(now, ticket, 1.5 * this.latency.mean);
        if (!refused && gate.inFlight >= this.limit.keys) break;
        gate.waiting.remove(ticket);
        if (refused) this.limit.missed = now;
        else gate.take(now, ticket);
        ticket.holder.decide(!refused);
      }
    }
  }

  #gateOf(ticket: Ticket): Gate {
    return ticket.keys > largeCall ? this.#large : this.#small;
  }

  get #inFlight(): number {
    return this.#small.inFlight + this.#large.inFlight;
  }

  get #crowded(): boolean {
    return (this.#small.waiting.first ?? this.#large.waiting.first) !== undefined;
  }

  /** Admits soon and not now, so that no call starts while another one is being settled. */
  #wake(): void {
    if (this.#woken || !this.#crowded) return;
    this.#woken = true;
    void Promise.resolve().then(() => this.admit(performance.now())); // Jest's fake timers replace queueMicrotask.
  }

  /** A timer runs behind the other work of the event loop, so its lateness shows whether there is CPU to spare. */
  #scheduleReview(after: number): void {
    if (this.#reviewing || !this.#crowded) return;
    this.#reviewing = true;
    const due = performance.now() + after;
    const review = () => {
      const now = performance.now();
      const grew = this.#crowded && this.limit.review(now, now - due, this.#inFlight);
      this.#reviewing = false;
      this.admit(now);
      this.#scheduleReview(grew ? 0 : reviewEvery);
    };
    setTimeout(review, after).unref(); // The calls' own timers keep the process alive.
  }
}
