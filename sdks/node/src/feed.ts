import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { Feed, Sink } from "./backend.js";
import { type Cluster, type Node, oldNode } from "./cluster.js";
import { RefusedError } from "./errors.js";
import { Failure, maxKeyListBytes, type Result } from "./wire.js";

const changeDelay = 20;
const minStreamAge = 100;
const maxOldPathBytes = 12_000;
/** A watch retries forever, so a wrong address or CA would otherwise go unnoticed. */
const failuresBeforeWarning = 12;

/** Feeds a watch from event streams: one, unless the keys exceed a request body. */
export class StreamFeed implements Feed {
  #keys: string[] = [];
  #streams = new AbortController();
  /** When each stream first delivered something, or Infinity. */
  #openedAt: number[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly space: string,
    private readonly sink: Sink,
  ) {}

  follow(keys: string[]): void {
    this.#keys = keys;
    if (keys.length === 0 || this.#openedAt.length === 0) this.#reopen();
    else this.#timer ??= setInterval(() => this.#reopenIfSettled(), changeDelay);
  }

  /** A stream gets time to deliver its first values, or steady changes of the keys would starve it. */
  #reopenIfSettled(): void {
    if (this.#openedAt.every((time) => performance.now() - time >= minStreamAge)) this.#reopen();
  }

  #reopen(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#streams.abort();
    this.#streams = new AbortController();
    setMaxListeners(0, this.#streams.signal);
    const parts = partition(this.#keys);
    const openedAt = parts.map(() => Infinity);
    this.#openedAt = openedAt;
    parts.forEach((keys, i) => {
      const opened = () => (openedAt[i] = Math.min(openedAt[i] ?? 0, performance.now()));
      void this.#run(keys, this.#streams.signal, opened).then(opened);
    });
  }

  /** Keeps one stream open, on one node after another. */
  async #run(keys: string[], signal: AbortSignal, opened: () => void): Promise<void> {
    let failures = 0;
    const wanted = () => !signal.aborted && keys.some((key) => this.sink.has(key));
    while (wanted()) {
      keys = keys.filter((key) => this.sink.has(key));
      const node = this.cluster.current;
      const failure = await this.#stream(node, keys, this.cluster.attemptTimeout(failures), signal, (gotValue) => {
        opened();
        if (gotValue) failures = 0;
      });
      if (failure === oldNode || !wanted()) continue;
      if (!failure.retryable) {
        this.sink.fail(new RefusedError(failure.kind, failure.message));
        return;
      }
      this.cluster.avoid(node, failure);
      failures++;
      if (failures === failuresBeforeWarning) {
        process.emitWarning(`a watch is still retrying: ${node.url.host}: ${failure.message}`, "SeqsvrWarning");
      }
      await sleep(this.cluster.backoff(failures), undefined, { signal }).catch(() => {});
    }
  }

  /** Reads a stream until it ends, and returns the reason. */
  async #stream(
    node: Node,
    keys: string[],
    timeout: number,
    signal: AbortSignal,
    heard: (gotValue: boolean) => void,
  ): Promise<Failure> {
    const { space, sink } = this;
    const old = node.old;
    let rest = "";
    const stream = (text: string) => {
      heard(false);
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines.filter((line) => line.startsWith("data:"))) {
        const event = JSON.parse(line.slice("data:".length)) as Result;
        const failure = event.error && Failure.of(event.error);
        if (!failure) {
          heard(true);
          sink.value(event.key, BigInt(event.current));
        } else if (!failure.retryable) {
          sink.drop(event.key, new RefusedError(failure.kind, failure.message));
        } else if (old) {
          throw failure; // A node of 0.4.0 keeps the stream open when it is cut off from the cluster.
        }
      }
    };
    const path = "/v1/watch?numbers=string";
    const heartbeat = Math.min(1000, Math.max(100, Math.round((timeout * 5) / 14)));
    const body = () => JSON.stringify({ space, keys, partial: true, heartbeat_ms: heartbeat });
    let request = { path, body: body as typeof body | undefined, timeout, stream, signal };
    if (old) {
      const query = new URLSearchParams([["space", space], ...keys.map((key): [string, string] => ["key", key])]);
      // Its heartbeat comes only once a second.
      request = { ...request, path: `${path}&${query.toString()}`, body: undefined, timeout: timeout + 1000 };
      if (request.path.length > maxOldPathBytes) {
        return new Failure(
          "unsupported",
          `${node.url.host} cannot watch this many keys: upgrade it to a release after 0.4.0`,
          400,
        );
      }
    }
    try {
      await this.cluster.send(node, request);
      return new Failure("unavailable", "the node ended the stream", 503);
    } catch (error) {
      return error as Failure;
    }
  }
}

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
