import type { Calls } from "./calls.js";
import { checkCount, checkDistinct, checkKey, checkList, checkNumber, checkText, invalid } from "./check.js";
import type { SeqsvrError } from "./errors.js";
import { newRequestId } from "./requestid.js";
import type { Advanced, AdvanceOptions, Allocation, AllocOptions, CallOptions } from "./types.js";
import type { Difference, Integer, Key, RecordedGap } from "./types.js";
import { Watch } from "./watch.js";
import type { Arguments } from "./wire.js";

/**
 * The keys of one space. The methods for one key reject with a SeqsvrError. Those for many keys
 * return a result or an error for each key, in order.
 */
export class Space {
  readonly name: string;
  readonly #calls: Calls;

  /** @internal */
  constructor(name: string, calls: Calls) {
    this.name = name;
    this.#calls = calls;
  }

  /** Allocates a key's next numbers. Concurrent calls for one key are sent in the order of the calls. */
  alloc(key: Key, options: AllocOptions = {}): Promise<Allocation> {
    return this.#calls.one("alloc", this.name, key, options, allocArguments(options));
  }

  /** Allocates for each key. A request ID applies to all of them, and then no key may appear twice. */
  async allocMany(keys: Iterable<Key>, options: AllocOptions = {}): Promise<(Allocation | SeqsvrError)[]> {
    const list = checkList(keys);
    if (options?.requestId !== undefined) checkDistinct(list);
    return this.#calls.many("alloc", this.name, list, options, allocArguments(options));
  }

  /** Returns the last number issued for a key, or 0. */
  current(key: Key, options: CallOptions = {}): Promise<bigint> {
    return this.#calls.one("current", this.name, key, options, keyArguments);
  }

  async currentMany(keys: Iterable<Key>, options: CallOptions = {}): Promise<(bigint | SeqsvrError)[]> {
    return this.#calls.many("current", this.name, checkList(keys), options, keyArguments);
  }

  /** Compares the last number that a reader has, 0 for none, with the key's counter. */
  diff(key: Key, last: Integer, options: CallOptions = {}): Promise<Difference> {
    return this.#calls.one("diff", this.name, key, options, () => diffArguments([key, last]));
  }

  /** Takes pairs of a key and its last number, such as a Map or the result of Object.entries. */
  async diffMany(
    cursors: Iterable<readonly [Key, Integer]>,
    options: CallOptions = {},
  ): Promise<(Difference | SeqsvrError)[]> {
    const copies = checkList(cursors).map(([key, last]) => [key, last] as const);
    return this.#calls.many("diff", this.name, copies, options, diffArguments);
  }

  /** Lists a key's recorded gaps in ascending order. */
  gaps(key: Key, options: CallOptions = {}): Promise<RecordedGap[]> {
    return this.#calls.one("gaps", this.name, key, options, keyArguments);
  }

  /** Increases a key's counter to at least `to`. */
  advance(key: Key, to: Integer, options: AdvanceOptions = {}): Promise<Advanced> {
    const ifNone = options?.ifNone ?? false;
    return this.#calls.one("advance", this.name, key, options, () => ({
      key: checkKey(key),
      shared: { to: String(checkNumber("to", to)), if_none: ifNone },
    }));
  }

  /** Follows the latest numbers of some keys. */
  watch(keys: Iterable<Key> = [], ...options: never[]): Watch {
    if (options.length > 0) throw invalid("watch takes a list of keys, and no options: end it with close()");
    return new Watch(this.name, this.#calls, keys);
  }
}

/** Reads the options now, because the caller may change them while the call waits for room. */
function allocArguments(options: AllocOptions): (key: Key) => Arguments {
  const { count = 1, requestId } = options ?? {};
  return count === 1 && requestId === undefined ? plainArguments : argumentsWith(count, requestId);
}

/** The calls without options share this function. */
const plainArguments = argumentsWith(1, undefined);

function argumentsWith(count: number, requestId: string | undefined): (key: Key) => Arguments {
  return (key) => ({
    key: checkKey(key),
    count: checkCount(count),
    requestId: requestId === undefined ? newRequestId() : checkText("the request ID (1 to 255 bytes)", requestId, 255),
    generatedId: requestId === undefined,
  });
}

function keyArguments(key: Key): Arguments {
  return { key: checkKey(key) };
}

function diffArguments([key, last]: readonly [Key, Integer]): Arguments {
  return { key: checkKey(key), last: checkNumber("last", last) };
}
