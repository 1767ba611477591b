import type { Feed, Sink } from "./backend.js";
import type { Cluster } from "./cluster.js";
import { EventStream } from "./stream.js";
import { Turns } from "./turns.js";
import { maxKeyListBytes } from "./wire.js";

/** How long changes of the keys are collected, in milliseconds. */
const changeDelay = 20;
/** The stream that takes the joins is established once it has this many keys. */
const fewKeys = 128;

/**
 * Feeds a watch from event streams. A stream's keys are fixed, so new keys get a small stream, and
 * the established ones stay open. Streams of similar size are merged, which keeps their number
 * logarithmic and resends each key only a few times.
 */
export class StreamFeed implements Feed {
  #streams: EventStream[] = [];
  readonly #streamOf = new Map<string, EventStream>();
  readonly #turns = new Turns();
  /** The small stream that is reopened with each join. */
  #joins: EventStream | undefined;
  /** The keys that have no stream yet. */
  readonly #waiting = new Set<string>();
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly space: string,
    private readonly sink: Sink,
  ) {}

  add(key: string): void {
    this.#waiting.add(key);
    this.#changed();
  }

  remove(key: string): void {
    this.#waiting.delete(key);
    this.#streamOf.get(key)?.keys.delete(key);
    this.#streamOf.delete(key);
    this.#changed();
  }

  close(): void {
    clearTimeout(this.#timer);
    for (const stream of this.#streams) stream.stop();
    this.#streams = [];
    this.#streamOf.clear();
  }

  #changed(): void {
    this.#timer ??= setTimeout(() => this.#rearrange(), this.#streams.length === 0 ? 0 : changeDelay);
  }

  #rearrange(): void {
    this.#timer = undefined;
    const replaced = this.#toReplace();
    // A stream gets time to deliver its first values, or steady changes of the keys would starve it.
    if (replaced.some((stream) => !stream.settled)) return this.#changed();

    const keys = [...this.#waiting, ...replaced.flatMap((stream) => [...stream.keys])];
    const isFirst = this.#streams.length === 0;
    this.#waiting.clear();
    for (const stream of replaced) stream.stop();
    const opened = partition(keys).map((part) => this.#open(part));
    this.#streams = [...this.#streams.filter((stream) => !replaced.includes(stream)), ...opened];
    if (keys.length > 0) this.#joins = !isFirst && keys.length < fewKeys ? opened[0] : undefined;
  }

  #open(keys: string[]): EventStream {
    const stream = new EventStream(this.cluster, this.space, this.sink, this.#turns, keys);
    for (const key of keys) this.#streamOf.set(key, stream);
    return stream;
  }

  /** Returns the streams whose keys move to a new stream, together with the waiting ones. */
  #toReplace(): EventStream[] {
    const replaced = this.#streams.filter((stream) => stream.sparse);
    let size = replaced.reduce((sum, stream) => sum + stream.keys.size, this.#waiting.size);
    if (size === 0) return replaced;
    const others = this.#streams.filter((stream) => !stream.sparse);
    const joins = others.filter((stream) => stream === this.#joins);
    const established = others.filter((stream) => stream !== this.#joins).sort((a, b) => a.keys.size - b.keys.size);
    for (const stream of [...joins, ...established]) {
      const similar = size >= fewKeys && stream.keys.size < 2 * size && stream.bytes < maxKeyListBytes / 2;
      if (stream === this.#joins || similar) {
        replaced.push(stream);
        size += stream.keys.size;
      }
    }
    return replaced;
  }
}

/** Divides keys into lists that fit a request body. */
function partition(keys: string[]): string[][] {
  const parts: string[][] = [];
  let bytes = Infinity;
  for (const key of keys) {
    if (bytes >= maxKeyListBytes) {
      parts.push([]);
      bytes = 0;
    }
    parts.at(-1)?.push(key);
    bytes += Buffer.byteLength(JSON.stringify(key)) + 1;
  }
  return parts;
}
