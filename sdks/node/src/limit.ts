// sdks/DESIGN.md gives the reasons for these constants. Times are in milliseconds.
const least = 8;
const initial = 1024;
const ceiling = 32_768;
const roundMin = 25;
const lagMax = 20;
const silentAfter = 500;
export const targetDelay = 150;
/** How long evidence of congestion lasts. */
export const congestedFor = 1000;

/** Describes a reply. */
export interface Answer {
  /** When the request was written. */
  sent: number;
  /** How many keys the reply has served. It may be 0. */
  keys: number;
  /** Whether the node has reported congestion. */
  congested: boolean;
  /** Whether the request could hold no more keys. */
  full: boolean;
}

/** A period over which the rate of answers is measured. */
class Round {
  /** The time during which the answered requests were in flight. It leaves out idle time. */
  busy = 0;
  keys = 0;
  /** The most keys that were in flight. */
  peak = 0;
  /** The shortest delay of a request. */
  shortest = Infinity;
}

/**
 * Decides how many keys may be in flight to a Set. Without evidence of congestion, the limit grows whenever
 * a call would have to wait. With evidence, it is the number of keys that the Set answers in the target delay.
 */
export class Limit {
  keys = initial;
  /** When a call last ran out of time. */
  missed = -Infinity;
  /** When a node last reported congestion or refused a request. */
  #reported = -Infinity;
  /** Set until a key is served without a report, because a swamped client may get no reply in time. */
  #unrevoked = false;
  /** When a key was last served although the client could not send calls as fast as they arrived. */
  #saturated = -Infinity;
  #halved = -Infinity;
  #lastAnswer = -Infinity;
  /** The part of a request's delay that is not queueing. */
  #base = Infinity;
  #round = new Round();

  congested(now: number): boolean {
    if (now - this.#reported < congestedFor) return true;
    return now - this.missed < congestedFor && (this.#unrevoked || now - this.#saturated < congestedFor);
  }

  /** Whether a congested Set has stopped replying. It may be down, and must not hold up the keys of other Sets. */
  silent(now: number): boolean {
    return this.congested(now) && now - Math.max(this.#reported, this.#lastAnswer) >= silentAfter;
  }

  /**
   * Runs while calls wait, and reports whether the limit could grow. A long lag shows that the process is
   * short of CPU. More calls would then only delay the replies that may report a surge.
   */
  review(now: number, lag: number, inFlight: number): boolean {
    if (lag > lagMax) this.#saturated = this.#lastAnswer;
    if (lag > lagMax || this.congested(now) || this.keys >= ceiling) return false;
    this.keys = Math.min(Math.max(this.keys, 2 * inFlight, initial), ceiling);
    return true;
  }

  /** Records that a node was too busy. A request from before the last halving says nothing about the new limit. */
  refused(now: number, sent: number, inFlight: number): void {
    this.#reported = now;
    this.#unrevoked = true;
    if (sent <= this.#halved) return;
    this.keys = Math.max(Math.floor(Math.min(this.keys, inFlight) / 2), least);
    this.#halved = now;
  }

  answered(now: number, { sent, keys, congested, full }: Answer, inFlight: number): void {
    if (congested) this.#reported = now;
    if (congested || keys > 0) this.#unrevoked = congested;
    if (keys === 0) return;
    if (full) this.#saturated = now;
    const round = this.#round;
    const delay = now - sent;
    round.shortest = Math.min(round.shortest, delay);
    round.busy += Math.min(delay, now - this.#lastAnswer);
    round.keys += keys;
    round.peak = Math.max(round.peak, inFlight);
    this.#lastAnswer = now;
    if (round.busy >= Math.max(delay, roundMin)) this.#endRound(now);
  }

  #endRound(now: number): void {
    const { busy, keys, peak, shortest } = this.#round;
    this.#round = new Round();
    this.#base = Math.min(this.#base, shortest);
    if (now - this.#reported >= congestedFor) this.#base += (shortest - this.#base) / 4;
    if (!this.congested(now)) {
      // Room that is not used is given up, so that an old burst does not leave the next surge unbounded.
      this.keys = Math.min(Math.max(2 * peak, initial), ceiling);
      return;
    }
    const fit = Math.max(Math.floor((keys * (targetDelay + this.#base)) / busy) + 1, least);
    // A client that stays within the fit is not the cause of the queue, so it keeps some room for a burst.
    this.keys = peak > fit ? fit : Math.max(fit, Math.min(this.keys, initial));
  }
}
