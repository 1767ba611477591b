// The rules and constants are those of internal/admission. Times are in milliseconds.
// The resting size is added, because over HTTP a node abandons a commit at the request's timeout.
const least = 8;
const initial = 1024;
/** The room that is kept unused while answers are quick. A surge fills that of all clients at once. */
const resting = 256;
const most = 65_536;
/** A delay that never counts as queueing. */
const target = 150;
/** The shortest time over which delays are averaged. */
const roundMin = 25;
/** How often the window shrinks before it concludes that the delay is not of its making. */
const trialRounds = 4;
/** The idle time after which the window starts afresh. */
const forgetAfter = 10_000;

/** Reports that at least one key has been served. */
export interface Answer {
  sent: number;
  keys: number;
  /** Whether the node has said that work is queueing. */
  congested: boolean;
}

/** A run of slow rounds, with the limit before the first and the shortest delay since. */
interface Trial {
  rounds: number;
  limit: number;
  delay: number;
}

class Round {
  congested = false;
  /** The most keys that were in flight. */
  peak = 0;
  /** The sum of the delays of all keys. */
  total = 0;
  keys = 0;

  constructor(
    readonly began: number,
    /** When a call first had to wait for room. Only later calls meet the whole window ahead of them. */
    public filled = -Infinity,
  ) {}

  get full(): boolean {
    return this.filled > -Infinity;
  }
}

/**
 * Decides how many keys may be in flight. It grows while a round's mean delay is below the target,
 * and shrinks while it is above.
 *
 * A smaller window does not help against a slow disk or network. So unless a node reports congestion,
 * shrinking is a trial: if the delay outlasts it, the window returns to its size, and accepts that delay.
 */
export class Window {
  limit = initial;
  /** The part of the delay that is known not to be queueing. */
  #base = 0;
  #trial: Trial | undefined;
  #round = new Round(-Infinity);
  /** When the limit last fell. Work that began earlier says nothing about the new limit. */
  #shrunk = -Infinity;

  /** Records that a call is waiting for room. */
  noteFull(now: number): void {
    if (!this.#round.full) this.#round.filled = now;
  }

  answered(now: number, { sent, keys, congested }: Answer, inFlight: number): void {
    if (sent < this.#shrunk) return;
    if (sent - this.#round.began > forgetAfter) {
      this.limit = initial;
      this.#trial = undefined;
      this.#round = new Round(sent, this.#round.filled);
    }
    const round = this.#round;
    round.total += (now - sent) * keys;
    round.keys += keys;
    round.peak = Math.max(round.peak, inFlight);
    round.congested ||= congested;
    if (sent < round.began || sent <= round.filled || now - round.began < roundMin) return;
    this.#adapt(now, round.total / round.keys);
    this.#round = new Round(now);
  }

  /** Records that a node was too busy for keys that were sent at the given time. */
  refused(now: number, sent: number, inFlight: number): void {
    if (sent < this.#shrunk) return;
    this.#shrink(now, inFlight, 0.5);
    this.#trial = undefined;
    this.#round = new Round(now);
  }

  #adapt(now: number, delay: number): void {
    this.#base = Math.min(this.#base, delay);
    if (!this.#round.full && !this.#round.congested && this.#base < delay / 2) {
      this.#base += (delay / 2 - this.#base) / 8; // The target comes to lie above the delay of calm times.
    }
    // If the delay is all queueing, this factor takes it to the target. A commit may wait for the one before it.
    const factor = (target + 2 * this.#base) / delay;
    const trial = this.#trial;
    this.#trial = undefined;
    if (factor >= 1) {
      this.#grow(factor, delay);
    } else if (this.#round.congested) {
      this.#base *= 0.75; // It may stem from a trial that the load of others has misled.
      this.#shrink(now, this.#round.peak, factor);
    } else if (this.limit < initial && now - this.#shrunk > forgetAfter) {
      this.limit = initial; // It was only resting, and a slow disk or network needs the room.
    } else if (trial?.rounds === trialRounds) {
      this.limit = trial.limit;
      this.#base = Math.min(trial.delay, delay);
    } else if (trial) {
      this.#trial = { rounds: trial.rounds + 1, limit: trial.limit, delay: Math.min(trial.delay, delay) };
      this.#shrink(now, this.limit, 0.5);
    } else if (this.#round.full) {
      this.#trial = { rounds: 1, limit: this.limit, delay };
      this.#shrink(now, this.limit, factor);
    }
  }

  /** Room that is not used is not proven, so such a window returns to its initial or resting size. */
  #grow(factor: number, delay: number): void {
    const grown = Math.floor(this.limit * Math.min(Math.sqrt(factor), 2)) + 1;
    if (this.#round.full) {
      this.limit = Math.min(grown, most);
    } else if (this.limit > Math.max(initial, 2 * this.#round.peak)) {
      this.limit = Math.max(this.limit - Math.floor(this.limit / 16), initial);
    } else if (this.limit <= initial) {
      const forBursts = Math.round((2 * initial * delay) / target); // A burst needs more room at a longer delay.
      const needed = Math.max(resting, forBursts, 2 * this.#round.peak);
      this.limit = Math.min(this.#round.congested ? this.limit : grown, needed, initial);
    }
  }

  /** Sets the limit to a part of the room that was in use. */
  #shrink(now: number, used: number, factor: number): void {
    const part = Math.min(Math.max(factor, 0.5), 0.9);
    this.limit = Math.max(Math.floor(Math.min(this.limit, used) * part), least);
    this.#shrunk = now;
  }
}
