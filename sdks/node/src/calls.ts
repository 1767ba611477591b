import { type Arguments, type Backend, Entry } from "./backend.js";
import { checkDuration, checkOptions } from "./check.js";
import { SeqsvrError, UnavailableError } from "./errors.js";
import type { CallEvent, CallOptions, ClientOptions, Operation } from "./types.js";

type Stop = (kind: string, message: string, cause?: unknown) => void;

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

/** Runs a client's calls. A deadline or a signal ends its own call, and never the shared request. */
export class Calls {
  readonly backend: Backend;
  /** The calls and watches that closing the client must end. */
  readonly open = new Set<Stop>();
  closed = false;
  readonly #timeout: number;
  readonly #onCall: ClientOptions["onCall"];
  readonly #signals = new WeakMap<AbortSignal, Set<Stop>>();

  constructor(backend: Backend, options: ClientOptions) {
    this.backend = backend;
    this.#timeout = checkDuration("timeout", options.timeout ?? 10_000);
    this.#onCall = options.onCall;
  }

  /** Returns a result or an error for each input. `prepare` throws if its input is invalid. */
  async many<I, T>(
    operation: Operation,
    space: string,
    inputs: readonly I[],
    options: CallOptions,
    prepare: (input: I) => Arguments,
  ): Promise<(T | SeqsvrError)[]> {
    const started = performance.now();
    checkOptions(options, optionNames[operation]);
    const timeout = checkDuration("timeout", options.timeout ?? this.#timeout);
    const results = new Array<T | SeqsvrError>(inputs.length);
    const entries: Entry[] = [];
    let allDone = () => {};
    let finished = 0;
    inputs.forEach((input, i) => {
      const settle = (result: unknown) => {
        results[i] = result as T | SeqsvrError;
        if (++finished === inputs.length) allDone();
      };
      try {
        entries.push(new Entry(operation, space, prepare(input), settle));
      } catch (error) {
        if (!(error instanceof SeqsvrError)) throw error;
        settle(error);
      }
    });

    const stop: Stop = (kind, message, cause) => {
      for (const entry of entries) {
        const reason = entry.lastFailure ? `; the last failure was: ${entry.lastFailure}` : "";
        entry.fail(kind, message + reason, UnavailableError, cause);
      }
    };
    const { signal } = options;
    if (this.closed) stop("closed", "the client is closed");
    else if (signal?.aborted) stop("cancelled", "the call was cancelled", signal.reason);
    else if (entries.length > 0) this.backend.submit(entries);

    if (finished < inputs.length) {
      const cancellable = signal && this.#callsOf(signal).add(stop);
      const timer = setTimeout(stop, timeout, "unavailable", `no node served the call within ${timeout} ms`);
      this.open.add(stop);
      await new Promise<void>((resolve) => (allDone = resolve));
      clearTimeout(timer);
      this.open.delete(stop);
      cancellable?.delete(stop);
    }
    if (this.#onCall) {
      const attempts = entries.reduce((most, entry) => Math.max(most, entry.attempts), 0);
      const error = results.find((result) => result instanceof SeqsvrError);
      void this.#report({
        operation,
        space,
        keys: inputs.length,
        duration: performance.now() - started,
        attempts,
        error,
      });
    }
    return results;
  }

  async one<T>(operation: Operation, space: string, options: CallOptions, prepare: () => Arguments): Promise<T> {
    const [result] = await this.many<undefined, T>(operation, space, [undefined], options, prepare);
    if (result instanceof SeqsvrError) throw result;
    return result as T;
  }

  close(): void {
    this.closed = true;
    for (const stop of this.open) stop("closed", "the client is closed");
    this.backend.close();
  }

  /** Calls that share a signal share one listener, because Node.js warns of more than ten. */
  #callsOf(signal: AbortSignal): Set<Stop> {
    const known = this.#signals.get(signal);
    if (known) return known;
    const calls = new Set<Stop>();
    this.#signals.set(signal, calls);
    signal.addEventListener("abort", () => {
      for (const stop of calls) stop("cancelled", "the call was cancelled", signal.reason);
    });
    return calls;
  }

  async #report(event: CallEvent): Promise<void> {
    try {
      await this.#onCall?.(event);
    } catch (error) {
      process.emitWarning(`the onCall hook failed: ${String(error)}`, "SeqsvrWarning");
    }
  }
}
