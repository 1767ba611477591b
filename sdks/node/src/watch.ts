import type { Feed } from "./backend.js";
import type { Calls } from "./calls.js";
import { checkKey, checkList } from "./check.js";
import { type SeqsvrError, UnavailableError } from "./errors.js";
import type { Key, Update } from "./types.js";

/**
 * Yields each key's current number, and then higher ones. A slow reader gets only the latest.
 * After a restore, it starts again with the current numbers.
 * The watch reconnects until it is closed, and throws only if the cluster refuses it as a whole.
 */
export class Watch implements AsyncIterableIterator<Update> {
  /** The highest number seen for each watched key, or -1. */
  readonly #latest = new Map<string, bigint>();
  readonly #unread = new Map<string, Update>();
  /** Stays at the oldest unread update. A new iterator would first step over all that have been read. */
  #oldest = this.#unread.values();
  readonly #feed: Feed;
  readonly #calls: Calls;
  #readers: (() => void)[] = [];
  #restored = 0;
  #closed = false;
  #failure: SeqsvrError | undefined;

  /** @internal */
  constructor(space: string, calls: Calls, keys: Iterable<Key>) {
    if (calls.closed) throw new UnavailableError("closed", "the client is closed");
    this.#calls = calls;
    this.#feed = calls.backend.feed(space, {
      value: (key, current, restored) => {
        if (restored > this.#restored) {
          // A restore can lower counters, so the next values count even if they are lower.
          this.#restored = restored;
          for (const watched of this.#latest.keys()) this.#latest.set(watched, -1n);
        }
        if (current <= (this.#latest.get(key) ?? current)) return;
        this.#latest.set(key, current);
        this.#push({ key, current });
      },
      drop: (key, error) => {
        this.remove([key]);
        this.#push({ key, error });
      },
      fail: (error) => {
        this.#failure = error;
        this.close();
      },
    });
    this.add(keys);
    calls.watches.add(this);
  }

  /** Starts to watch more keys. An invalid key yields one update with an error. */
  add(keys: Iterable<Key>): void {
    if (this.#closed) throw new UnavailableError("closed", "the watch is closed");
    for (const given of checkList(keys)) {
      try {
        const key = checkKey(given);
        if (this.#latest.has(key)) continue;
        this.#latest.set(key, -1n);
        this.#feed.add(key);
      } catch (error) {
        this.#push({ key: String(given), error: error as SeqsvrError });
      }
    }
  }

  /** Stops watching some keys, and discards their unread updates. */
  remove(keys: Iterable<Key>): void {
    for (const key of checkList(keys)) {
      this.#unread.delete(String(key));
      if (this.#latest.delete(String(key))) this.#feed.remove(String(key));
    }
  }

  /** Ends the watch, and any loop that is waiting on it. Leaving a `for await` loop does the same. */
  close(): void {
    this.#closed = true;
    this.#latest.clear();
    this.#unread.clear();
    this.#feed.close();
    this.#calls.watches.delete(this);
    this.#wake();
  }

  async next(): Promise<IteratorResult<Update, undefined>> {
    while (!this.#closed) {
      const first = this.#oldest.next();
      if (!first.done) {
        this.#unread.delete(first.value.key);
        return first;
      }
      this.#oldest = this.#unread.values();
      await new Promise<void>((resolve) => this.#readers.push(resolve));
    }
    if (this.#failure) throw this.#failure;
    return { done: true, value: undefined };
  }

  return(): Promise<IteratorResult<Update, undefined>> {
    this.close();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #push(update: Update): void {
    this.#unread.set(update.key, update);
    this.#wake();
  }

  #wake(): void {
    for (const wake of this.#readers) wake();
    this.#readers = [];
  }
}
