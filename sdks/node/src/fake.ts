import type { Backend, Entry, Feed, Sink } from "./backend.js";
import { checkCount, checkKey, checkNumber, checkOptions, invalid, maxNumber } from "./check.js";
import { Client } from "./client.js";
import { RefusedError, SeqsvrError, UnavailableError } from "./errors.js";
import { FakeIds, type IdRequest, parseId } from "./fakeids.js";
import { Router } from "./router.js";
import type { Advanced, Allocation, ClientOptions, Difference, IdKind, Integer, Key, RecordedGap } from "./types.js";

// The defaults of a cluster.
const maxCount = 1_000_000;
const maxUid = 2 ** 32 - 1;

/** A Client for tests. It keeps its counters in memory, and has every space. */
export class FakeClient extends Client {
  readonly #memory: Memory;

  constructor(options: Pick<ClientOptions, "onCall"> = {}) {
    const memory = new Memory();
    super(checkOptions(options, ["onCall"]), memory);
    this.#memory = memory;
  }

  /** Skips a key's next numbers, as the loss of a machine can. The next allocation reports the gap. */
  skip(space: string, key: Key, count: Integer): void {
    const counter = this.#memory.counter(space, checkKey(key));
    counter.advance(
      checkNumber("the new counter", counter.current + checkNumber("count", count)),
      "skipped by the test",
    );
  }

  /**
   * Makes the next calls fail with this error. If it has `mayHaveAllocated`, they take effect first,
   * as when a reply is lost, and an allocation's error has its request ID.
   */
  fail(error: SeqsvrError, times = 1): void {
    this.#memory.failures.push({ error, times: checkCount(times) });
  }
}

/** A result without its key. */
type Keyless<T> = Omit<T, "key">;

class Counter {
  current = 0n;
  readonly gaps: RecordedGap[] = [];
  readonly listeners = new Set<() => void>();
  readonly #requests = new Map<string, Keyless<Allocation>>();

  alloc(count: number, requestId: string): Keyless<Allocation> {
    if (count > maxCount) throw invalid(`count is ${count}: want 1 to ${maxCount}`);
    const id = canonicalId(requestId);
    const earlier = this.#requests.get(id);
    if (earlier && earlier.count !== count) throw invalid("the request ID was used with another count");
    if (earlier) return { ...earlier, replayed: true };
    const prev = this.current;
    const last = prev + BigInt(count);
    if (last > maxNumber) throw new RefusedError("exhausted", "the counter would exceed 2^63-1");
    const allocation: Keyless<Allocation> = { first: prev + 1n, last, count, prev, replayed: false };
    const gap = this.gaps.at(-1);
    if (gap?.to === prev) allocation.gap = { from: gap.from, to: gap.to };
    this.#requests.set(id, { ...allocation });
    this.#set(last);
    return allocation;
  }

  /** Declares a gap, unless the cause is undefined. */
  advance(to: bigint, cause: string | undefined): Keyless<Advanced> {
    const before = this.current;
    if (to > before) {
      const gap = this.gaps.at(-1);
      if (gap?.to === before) gap.to = to;
      else if (cause) this.gaps.push({ from: before + 1n, to, cause });
      this.#set(to);
    }
    return { before, current: this.current, raised: to > before };
  }

  diff(last: bigint): Keyless<Difference> {
    const { current } = this;
    const positive = (n: bigint) => (n > 0n ? n : 0n);
    const inGaps = this.gaps.reduce((sum, gap) => sum + positive(gap.to - last) - positive(gap.from - 1n - last), 0n);
    return {
      last,
      current,
      missing: positive(current - last),
      inGaps,
      ahead: positive(last - current),
      unused: false,
    };
  }

  #set(current: bigint): void {
    this.current = current;
    for (const listener of this.listeners) listener();
  }
}

class Memory implements Backend {
  readonly router = new Router();
  readonly failures: { error: SeqsvrError; times: number }[] = [];
  readonly #counters = new Map<string, Counter>();
  readonly #ids = new FakeIds();

  submit(entries: Entry[]): void {
    const failure = this.failures[0];
    if (failure && --failure.times === 0) this.failures.shift();
    for (const entry of entries) {
      entry.attempts = 1;
      try {
        if (failure?.error.mayHaveAllocated) this.#loseReply(entry, failure.error);
        else entry.finish(failure?.error ?? this.#serve(entry));
      } catch (error) {
        if (!(error instanceof SeqsvrError)) throw error;
        entry.fail(error.kind, error.message);
      }
    }
  }

  feed(space: string, sink: Sink): Feed {
    const subscriptions = new Map<string, () => void>();
    const add = (key: string) => {
      try {
        const counter = this.counter(space, key);
        const listener = () => sink.value(key, counter.current, 0);
        counter.listeners.add(listener);
        subscriptions.set(key, () => counter.listeners.delete(listener));
        listener();
      } catch (error) {
        sink.drop(key, error as SeqsvrError);
      }
    };
    const remove = (key: string) => {
      subscriptions.get(key)?.();
      subscriptions.delete(key);
    };
    return { add, remove, close: () => [...subscriptions.keys()].forEach(remove) };
  }

  close(): void {}

  counter(space: string, key: string): Counter {
    if (Buffer.byteLength(key) > 128) throw invalid("the key is too long: want 1 to 128 bytes");
    if (space === "uid" && (!/^(0|[1-9][0-9]*)$/.test(key) || Number(key) > maxUid)) {
      throw invalid(`uid ${JSON.stringify(key)} is not an integer from 0 to ${maxUid} without leading zeros`);
    }
    const name = JSON.stringify([space, key]);
    const counter = this.#counters.get(name) ?? new Counter();
    this.#counters.set(name, counter);
    return counter;
  }

  #loseReply(entry: Entry, error: SeqsvrError): void {
    this.#serve(entry);
    entry.uncertain = true;
    entry.fail(error.kind, error.message, error instanceof RefusedError ? RefusedError : UnavailableError, error.cause);
  }

  #serve({ operation, space, args }: Entry): unknown {
    const { key, count = 1, requestId = "", last = 0n, shared = {} } = args;
    if (operation === "new_ids") return this.#ids.generate(key as IdKind, shared as unknown as IdRequest);
    if (operation === "parse_id") {
      const [kind, id = ""] = key.split("/").map(decodeURIComponent);
      return parseId(kind as IdKind, id);
    }
    const counter = this.counter(space, key);
    switch (operation) {
      case "alloc":
        return { key, ...counter.alloc(count, requestId) };
      case "current":
        return counter.current;
      case "diff":
        return { key, ...counter.diff(last) };
      case "gaps":
        return counter.gaps.map((gap) => ({ ...gap }));
      case "advance": {
        const to = BigInt(shared.to as string);
        if (shared.if_none) return { key, ...counter.advance(counter.current === 0n ? to : 0n, undefined) };
        return { key, ...counter.advance(to, "advance") };
      }
    }
  }
}

const hyphenated = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}";
const uuid = new RegExp(`^(?:[0-9a-f]{32}|(?:urn:uuid:)?${hyphenated}|\\{${hyphenated}\\})$`, "i");

/** All spellings of a UUID are one request ID. */
function canonicalId(text: string): string {
  if (!uuid.test(text)) return text;
  const digits = text.toLowerCase().replace(/urn:uuid:|[-{}]/g, "");
  if (/^0+$/.test(digits)) throw invalid("the request ID is the nil UUID");
  return digits;
}
