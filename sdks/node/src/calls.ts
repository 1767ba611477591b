import type { Backend } from "./backend.js";
import { Call, type Host } from "./call.js";
import { checkDuration, checkOptions, invalid } from "./check.js";
import type { SeqsvrError } from "./errors.js";
import { List } from "./list.js";
import { Order } from "./order.js";
import { defaultTimeout } from "./permit.js";
import type { CallEvent, CallOptions, ClientOptions, Key, Operation } from "./types.js";
import type { Arguments } from "./wire.js";

const common = ["timeout", "signal"];
const optionNames: Record<Operation, readonly string[]> = {
  alloc: ["count", "requestId", ...common],
  current: common,
  diff: common,
  gaps: common,
  advance: ["ifNone", ...common],
  new_ids: ["count", "name", "space", "time", "conversation", "above", ...common],
  parse_id: common,
};

/** Starts a client's calls, and holds what they share. */
export class Calls implements Host {
  readonly backend: Backend;
  readonly order = new Order();
  readonly open = new List<Call>();
  /** The watches that closing the client must end. */
  readonly watches = new Set<{ close(): void }>();
  closed = false;
  readonly #timeout: number;
  readonly #onCall: ClientOptions["onCall"];
  readonly #signals = new WeakMap<AbortSignal, Set<Call>>();

  constructor(backend: Backend, options: ClientOptions) {
    this.backend = backend;
    this.#timeout = checkDuration("timeout", options.timeout ?? defaultTimeout);
    this.#onCall = options.onCall;
  }

  /** Returns a result or an error for each input. `prepare` runs once there is room, and throws on bad input. */
  many<I, T>(
    operation: Operation,
    space: string,
    inputs: readonly I[],
    options: CallOptions,
    prepare: (input: I) => Arguments,
  ): Promise<(T | SeqsvrError)[]> {
    return new Promise((resolve) => {
      new Call(this, operation, space, inputs, prepare, this.#check(operation, options), options, resolve).start();
    });
  }

  one<T>(
    operation: Operation,
    space: string,
    key: Key,
    options: CallOptions,
    prepare: (key: Key) => Arguments,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const timeout = this.#check(operation, options);
      new Call(this, operation, space, [key], prepare, timeout, options, resolve, reject).start();
    });
  }

  close(): void {
    this.closed = true;
    while (this.open.first) this.open.first.close();
    for (const watch of this.watches) watch.close();
    this.backend.close();
  }

  /** Calls that share a signal share one listener, because Node.js warns of more than ten. */
  callsOf(signal: AbortSignal): Set<Call> {
    const known = this.#signals.get(signal);
    if (known) return known;
    const calls = new Set<Call>();
    this.#signals.set(signal, calls);
    signal.addEventListener("abort", () => {
      for (const call of calls) call.cancel();
    });
    return calls;
  }

  /** The hook runs after the call, in the async context that is current now. */
  reporter(): ((event: CallEvent) => void) | undefined {
    if (!this.#onCall) return undefined;
    const { promise, resolve } = Promise.withResolvers<CallEvent>();
    void promise.then((event) => this.#report(event));
    return resolve;
  }

  /** Checks a call's options, and returns its timeout. */
  #check(operation: Operation, options: CallOptions): number {
    const { signal, timeout } = checkOptions(options, optionNames[operation]);
    if (signal && typeof signal.addEventListener !== "function") throw invalid("signal is not an AbortSignal");
    return checkDuration("timeout", timeout ?? this.#timeout);
  }

  async #report(event: CallEvent): Promise<void> {
    try {
      await this.#onCall?.(event);
    } catch (error) {
      process.emitWarning(`the onCall hook failed: ${String(error)}`, "SeqsvrWarning");
    }
  }
}
