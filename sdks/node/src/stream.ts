import type { Sink } from "./backend.js";
import { performance, sleep } from "./clock.js";
import type { Cluster, Node } from "./cluster.js";
import { RefusedError } from "./errors.js";
import type { Request } from "./exchange.js";
import { MalformedReply } from "./head.js";
import type { Turns } from "./turns.js";
import { Failure, type Result } from "./wire.js";

/** No event of a node comes near this length. */
const maxLineLength = 1024 * 1024;
/** A watch retries forever, so a wrong address or CA would otherwise go unnoticed. */
const failuresBeforeWarning = 12;
/** How long the first values may take after a stream's first byte, in milliseconds. */
const settlingTime = 1000;
/** A stream with more keys waits for its turn to start. A smaller one, such as that of a join, does not. */
const largeStreamKeys = 512;
const noPosition = "new";

/** What the streams of a watch share, and what they tell it. */
export interface Owner {
  readonly turns: Turns;
  /** All keys of a stream have a value. */
  served(): void;
  atLimit(cause: string): void;
  /** A stream's node is about to stop, and the stream will not reconnect. */
  leaving(stream: EventStream): void;
}

type StreamEvent = Result | { leaving: true } | { position: string };

/** Keeps one event stream open, on one node after another. */
export class EventStream {
  /** The keys that are still wanted. The node reports the removed ones too, until the next connection. */
  readonly keys: Set<string>;
  /** The wanted keys that have had no value on the present connection. */
  unserved: Set<string>;
  /** Reports the same keys from a stopping node, until all of them have a value here. */
  predecessor: EventStream | undefined;
  /** Every key's changes up to here have arrived, so the next connection needs only the later ones. */
  #position: string;
  /** The size of the first request's key list. */
  readonly bytes: number;
  readonly #initialKeys: number;
  readonly #stopper = new AbortController();
  #events = 0;
  #firstHeardAt = Infinity;
  #failures = 0;
  #awaitingTurn = false;
  #leaving = false;
  #connection: { node: Node; request: Request } | undefined;
  /** The turn ends once the connection's keys have all been reported. */
  #turn: { end: () => void; lastEvent: number } | undefined;

  constructor(
    private readonly cluster: Cluster,
    private readonly space: string,
    private readonly sink: Sink,
    private readonly owner: Owner,
    keys: string[],
    predecessor?: EventStream,
  ) {
    this.predecessor = predecessor;
    this.#position = predecessor ? predecessor.#position : noPosition;
    this.keys = new Set(keys);
    this.unserved = new Set(keys);
    this.bytes = Buffer.byteLength(JSON.stringify(keys));
    this.#initialKeys = keys.length;
    void this.#run();
  }

  /** Whether most of the keys have been removed. */
  get sparse(): boolean {
    return 2 * this.keys.size < this.#initialKeys;
  }

  /** Whether the stream has had its chance to report each key, or would lose nothing if it were replaced. */
  get settled(): boolean {
    if (this.#awaitingTurn || this.keys.size === 0 || this.#events >= this.#initialKeys) return true;
    return performance.now() - this.#firstHeardAt >= settlingTime;
  }

  stop(): void {
    this.#stopper.abort();
    this.#stopPredecessor();
  }

  remove(key: string): void {
    this.keys.delete(key);
    this.predecessor?.remove(key);
    this.#stopAwaiting(key);
  }

  #stopPredecessor(): void {
    this.predecessor?.stop();
    this.predecessor = undefined;
  }

  #stopAwaiting(key: string): void {
    if (!this.unserved.delete(key) || this.unserved.size > 0) return;
    this.#stopPredecessor();
    this.owner.served();
  }

  /** A position stands for a value of each key, because a resumed connection leaves out the unchanged ones. */
  #reach(position: string): void {
    this.#position = position;
    this.#failures = 0;
    this.#turn?.end();
    if (this.unserved.size === 0) return;
    this.unserved.clear();
    this.#stopPredecessor();
    this.owner.served();
  }

  #leave(): void {
    if (!this.#connection) return;
    const { node, request } = this.#connection;
    this.#leaving = true;
    this.cluster.avoid(node, new Failure("unavailable", "the node is stopping", 503), request);
    this.owner.leaving(this);
  }

  get #wanted(): boolean {
    return !this.#stopper.signal.aborted && !this.#leaving && this.keys.size > 0;
  }

  async #run(): Promise<void> {
    const { cluster } = this;
    while (this.#wanted) {
      if (this.keys.size > largeStreamKeys && !(await this.#takeTurn())) return;
      const node = cluster.current;
      const request = this.#request();
      this.#connection = { node, request };
      const failure = await this.#read(node, request);
      this.#turn?.end();
      if (!this.#wanted) continue;
      if (!failure.retryable) {
        this.sink.fail(new RefusedError(failure.kind, failure.message));
        return;
      }
      cluster.avoid(node, failure, request);
      this.unserved = new Set(this.keys);
      this.#failures++;
      if (this.#failures === failuresBeforeWarning) {
        process.emitWarning(`a watch is still retrying: ${node.url.host}: ${failure.message}`, "SeqsvrWarning");
      }
      await sleep(cluster.backoff(this.#failures), undefined, { signal: this.#stopper.signal }).catch(() => {});
    }
  }

  /** Returns false if the stream is no longer wanted when its turn comes. */
  async #takeTurn(): Promise<boolean> {
    this.#awaitingTurn = true;
    const end = await this.owner.turns.take();
    this.#awaitingTurn = false;
    this.#turn = { end, lastEvent: this.#events + this.keys.size };
    if (!this.#wanted) end();
    return this.#wanted;
  }

  #request(): Request {
    const { space } = this;
    const keys = [...this.keys];
    const timeout = this.cluster.attemptTimeout(this.#failures);
    const heartbeat = Math.min(1000, Math.max(100, Math.round((timeout * 5) / 14)));
    const body = () => JSON.stringify({ space, keys, partial: true, heartbeat_ms: heartbeat });
    const path = `/v1/watch?numbers=string&handover=true&resume=${encodeURIComponent(this.#position)}`;
    return { method: "POST", path, body, timeout, stream: this.#reader(), signal: this.#stopper.signal };
  }

  /** Reads a stream until it ends, and returns the reason. */
  async #read(node: Node, request: Request): Promise<Failure> {
    try {
      await this.cluster.send(node, request);
      return new Failure("unavailable", "the node ended the stream", 503);
    } catch (error) {
      return error as Failure;
    }
  }

  /** Returns the function that takes one connection's text. */
  #reader(): (text: string) => void {
    let rest = "";
    return (text) => {
      this.cluster.checkStream();
      this.#firstHeardAt = Math.min(this.#firstHeardAt, performance.now());
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      if (rest.length > maxLineLength) throw new MalformedReply("a line of the stream is too long");
      for (const line of lines) {
        if (line.startsWith("data:")) this.#handle(JSON.parse(line.slice("data:".length)) as StreamEvent);
      }
    };
  }

  #handle(event: StreamEvent): void {
    if ("leaving" in event) return this.#leave();
    if ("position" in event) return this.#reach(event.position);
    this.#events++;
    if (this.#events === this.#turn?.lastEvent) this.#turn.end();
    const failure = event.error && Failure.of(event.error);
    if (!failure) {
      this.#failures = 0;
      this.#stopAwaiting(event.key);
      const restored = this.#connection?.request.exchange?.reply?.restored ?? 0;
      if (this.keys.has(event.key)) this.sink.value(event.key, BigInt(event.current), restored);
    } else if (!failure.retryable) {
      if (this.keys.has(event.key)) this.sink.drop(event.key, new RefusedError(failure.kind, failure.message));
    } else if (failure.kind === "busy") {
      this.owner.atLimit(failure.message);
    }
  }
}
