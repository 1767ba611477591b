// What the public classes need from a cluster, or from the fake.
import { RefusedError, SeqsvrError, withoutStack } from "./errors.js";
import type { Pass } from "./pass.js";
import type { Route, Router } from "./router.js";
import type { Operation } from "./types.js";
import type { Failure } from "./wire.js";

/** The checked arguments for one key of a call, or for a call of an ID operation. */
export interface Arguments {
  /** For the ID operations, the path below /v1/ids/. */
  key: string;
  count?: number;
  requestId?: string;
  /** Whether the client made the request ID. */
  generatedId?: boolean;
  last?: bigint;
  /** The body fields that all keys of a request have in common. */
  shared?: Record<string, unknown>;
}

/** One key of a call, from its submission to its result. */
export class Entry {
  done = false;
  attempts = 0;
  /** Why the latest attempt failed. */
  lastFailure: string | undefined;
  /** Whether a node may be working on the entry right now. */
  inFlight = false;
  /** Whether an earlier attempt may have taken effect. */
  uncertain = false;
  /** How many earlier attempts are still listening for their replies. */
  overdueAttempts = 0;
  /** A refusal that takes effect unless an overdue attempt succeeds. */
  refusal: Failure | undefined;

  constructor(
    readonly operation: Operation,
    readonly space: string,
    readonly args: Arguments,
    readonly pass: Pass,
    /** The route at the time of the call. */
    readonly route: Route,
    private readonly settle: (result: unknown) => void,
  ) {}

  get sendable(): boolean {
    return !this.done && !this.refusal;
  }

  /** Delivers a result or a SeqsvrError. Only the first one counts. */
  finish(result: unknown): void {
    if (this.done) return;
    this.done = true;
    this.settle(result);
  }

  fail(kind: string, message: string, type: typeof SeqsvrError = RefusedError, cause?: unknown): void {
    if (this.done) return;
    const mayHaveAllocated = this.operation === "alloc" && (this.uncertain || this.inFlight);
    const create = () => new type(kind, message, { mayHaveAllocated, requestId: this.args.requestId, cause });
    // These two arise in timers and replies, so their traces would not show the caller.
    this.finish(kind === "busy" || kind === "unavailable" ? withoutStack(create) : create());
  }
}

/** The receiving end of a watch. */
export interface Sink {
  value(key: string, current: bigint): void;
  /** Makes the key's next value count even if it is lower, because another cluster reports it. */
  forget(key: string): void;
  /** Reports a key that cannot be watched, and removes it. */
  drop(key: string, error: SeqsvrError): void;
  fail(error: SeqsvrError): void;
}

/** The sending end of a watch. */
export interface Feed {
  /** Starts to report a key, beginning with its current value. */
  add(key: string): void;
  remove(key: string): void;
  close(): void;
}

export interface Backend {
  readonly router: Router;
  /** Starts work on the entries of one call. */
  submit(entries: Entry[]): void;
  feed(space: string, sink: Sink): Feed;
  close(): void;
}
