/** A write that could not start at once. */
export interface Place {
  readonly names: string[];
  /** How many earlier writes of the same keys have not started. */
  ahead: number;
  readonly behind: Place[];
  /** Set once the call has room, or has ended. */
  start: (() => void) | undefined;
}

/**
 * Starts the writes of a key in the order of their calls. The gates cannot: two such calls wait at
 * different ones if they span Sets, or if the routes have changed between them.
 */
export class Order {
  readonly #last = new Map<string, Place>();

  /** Reports whether an earlier write of any of the keys has yet to start. */
  blocks(space: string, keys: string[]): boolean {
    return this.#last.size > 0 && keys.some((key) => this.#last.has(`${space} ${key}`));
  }

  join(space: string, keys: string[]): Place {
    const place: Place = { names: keys.map((key) => `${space} ${key}`), ahead: 0, behind: [], start: undefined };
    for (const name of place.names) {
      const earlier = this.#last.get(name);
      if (earlier && earlier !== place && earlier.behind.at(-1) !== place) {
        earlier.behind.push(place);
        place.ahead++;
      }
      this.#last.set(name, place);
    }
    return place;
  }

  /** Runs `start` after those of the places ahead. Only the first call for a place counts. */
  ready(place: Place, start: () => void): void {
    if (place.start) return;
    place.start = start;
    const due = place.ahead === 0 ? [place] : [];
    for (const next of due) {
      next.start?.();
      for (const name of next.names) if (this.#last.get(name) === next) this.#last.delete(name);
      for (const later of next.behind) {
        later.ahead--;
        if (later.ahead === 0 && later.start) due.push(later);
      }
    }
  }
}
