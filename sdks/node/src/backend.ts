// What the public classes need from a cluster, or from the fake.
import { RefusedError, SeqsvrError, withoutStack } from "./errors.js";
import type { Permit } from "./permit.js";
import type { Route, Router } from "./router.js";
import type { Timeline } from "./timeline.js";
import type { Operation } from "./types.js";
import type { Window } from "./window.js";
import { type Arguments, type Failure, hasKeys } from "./wire.js";

/** One key of a call, from its submission to its result. */
export class Entry implements Timeline {
  done = false;
  attempts = 0;
  firstSentAt: number | undefined;
  node = "";
  nodeTime = 0;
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
    readonly permit: Permit,
    /** The route at the time of the call. */
    readonly route: Route,
    private readonly call: { settle(index: number, result: unknown, entry: Entry): void },
    /** The key's position in its call. */
    private readonly index: number,
  ) {}

  /** The window in which the entry has room. ID calls pass no window. */
  get window(): Window | undefined {
    return hasKeys(this.operation) ? this.route.state.windowOf(this.operation, this.route.exact) : undefined;
  }

  get sendable(): boolean {
    return !this.done && !this.refusal;
  }

  /** Delivers a result or a SeqsvrError. Only the first one counts. */
  finish(result: unknown): void {
    if (this.done) return;
    this.done = true;
    this.permit.release(this.window);
    this.call.settle(this.index, result, this);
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
  /** `restored` is the time of the cluster's latest restore before the value. */
  value(key: string, current: bigint, restored: number): void;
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
