import { List, type Listed } from "./list.js";

interface Write {
  start(): void;
}

/** A write that could not start at once. */
export class Place implements Listed<Place> {
  /** How many earlier writes of the same keys have not started. */
  ahead = 0;
  behind: Place[] | undefined;
  /** Set once the call has room, or has ended. */
  write: Write | undefined;
  list: List<Place> | undefined;
  before: Place | undefined;
  after: Place | undefined;

  constructor(
    readonly space: string,
    readonly keys: string[],
  ) {}
}

/**
 * Starts the writes of a key in the order of their calls. The gates alone cannot: two such calls wait at
 * different gates if one is large or spans Sets, or if the routes have changed between them.
 *
 * Indexing every key would be much of the cost of a fan-out or a surge. So waiting writes are indexed only
 * when a write arrives that might pass them.
 */
export class Order {
  /** The latest indexed write of each key. */
  readonly #last = new Map<string, Place>();
  /** The writes that are not indexed. They are all of one kind, and no indexed write is ahead of them. */
  readonly #recent = new List<Place>();
  #kind: number | undefined;

  /**
   * Returns a place for a write that `waits` at a gate, or that must follow an earlier write. Two writes
   * may state the same `kind` only if a common key would take them through the same gate.
   */
  join(kind: number | undefined, space: string, keys: string[], waits: boolean): Place | undefined {
    if (kind === undefined || kind !== this.#kind) this.#indexRecent();
    this.#kind = kind;
    const blocked = this.#last.size > 0 && keys.some((key) => this.#last.has(`${space} ${key}`));
    if (!waits && !blocked) return undefined;
    const place = new Place(space, keys);
    this.#recent.add(place);
    if (blocked) this.#indexRecent();
    return place;
  }

  /** Starts a write after those of the places ahead. Only the first call for a place counts. */
  ready(place: Place, write: Write): void {
    if (place.write) return;
    place.write = write;
    if (place.list) {
      place.list.remove(place);
      return write.start();
    }
    const due = place.ahead === 0 ? [place] : [];
    for (const next of due) {
      next.write?.start();
      for (const name of namesOf(next)) if (this.#last.get(name) === next) this.#last.delete(name);
      for (const later of next.behind ?? []) {
        later.ahead--;
        if (later.ahead === 0 && later.write) due.push(later);
      }
    }
  }

  #indexRecent(): void {
    for (let place; (place = this.#recent.first);) {
      this.#recent.remove(place);
      for (const name of namesOf(place)) {
        const earlier = this.#last.get(name);
        if (earlier && earlier !== place && earlier.behind?.at(-1) !== place) {
          (earlier.behind ??= []).push(place);
          place.ahead++;
        }
        this.#last.set(name, place);
      }
    }
  }
}

function namesOf({ space, keys }: Place): string[] {
  return keys.map((key) => `${space} ${key}`);
}
