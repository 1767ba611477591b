import { type Backend, Entry } from "./backend.js";
import { checkDuration, checkOptions, invalid } from "./check.js";
import { SeqsvrError, UnavailableError, withoutStack } from "./errors.js";
import { Order } from "./order.js";
import { defaultTimeout, Reservation } from "./reservation.js";
import { describe, factsOf } from "./timeline.js";
import type { AllocOptions, CallEvent, CallOptions, ClientOptions, Key, Operation } from "./types.js";
import type { Arguments } from "./wire.js";

/** Ends a call. `expiredAt` is the time at which it has timed out. */
type Stop = (kind: string, message: string, cause?: unknown, expiredAt?: number) => void;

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

const overloaded = "not sent: more calls are waiting than the cluster can answer in time";

function expire(stop: Stop, reservation: Reservation, entries: Entry[]): void {
  const now = performance.now();
  for (const { done, inFlight, uncertain, window } of entries) {
    if (window && !done && (inFlight || uncertain)) window.limit.missed = now;
  }
  if (reservation.refusedAtDeadline(now)) stop("busy", overloaded, undefined, now);
  else stop("unavailable", `no node served the call within ${reservation.timeout} ms`, undefined, now);
}

/** Returns the text of a key, or of a cursor's key. It is checked only once the call has room. */
function keyOf(input: unknown): string {
  const key: unknown = Array.isArray(input) ? input[0] : input;
  return typeof key === "string" || typeof key === "number" || typeof key === "bigint" ? String(key) : "";
}

/** Runs a client's calls. A deadline or a signal ends its own call, and never the shared request. */
export class Calls {
  readonly backend: Backend;
  /** The calls and watches that closing the client must end. */
  readonly open = new Set<Stop>();
  closed = false;
  readonly #order = new Order();
  readonly #timeout: number;
  readonly #onCall: ClientOptions["onCall"];
  readonly #signals = new WeakMap<AbortSignal, Set<Stop>>();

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
    return new Promise((resolve) => this.#start<I, T>(operation, space, inputs, options, prepare, resolve));
  }

  one<T>(operation: Operation, space: string, key: Key, options: CallOptions, prepare: () => Arguments): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#start<Key, T>(operation, space, [key], options, prepare, (results) => {
        const result = results[0];
        if (result instanceof SeqsvrError) reject(result);
        else resolve(result as T);
      });
    });
  }

  /** Runs a call, and passes its results to `deliver`. It is not async, to spare each call several promises. */
  #start<I, T>(
    operation: Operation,
    space: string,
    inputs: readonly I[],
    options: CallOptions,
    prepare: (input: I) => Arguments,
    deliver: (results: (T | SeqsvrError)[]) => void,
  ): void {
    checkOptions(options, optionNames[operation]);
    const timeout = checkDuration("timeout", options.timeout ?? this.#timeout);
    const { signal, requestId } = options as AllocOptions;
    if (signal && typeof signal.addEventListener !== "function") throw invalid("signal is not an AbortSignal");
    const now = performance.now();
    const report = this.#onCall && this.#reporter(operation, space, inputs.length, now);
    const cancellable = signal && this.#callsOf(signal);
    const results = new Array<T | SeqsvrError>(inputs.length);
    const entries: Entry[] = [];
    let unfinished = inputs.length;
    let timer: NodeJS.Timeout | undefined;

    const stop: Stop = (kind, message, cause, expiredAt) => {
      const timeline = (entry?: Entry) => (expiredAt === undefined ? "" : describe(entry, now, expiredAt));
      if (entries.length === 0 && unfinished > 0) {
        // The call has not started, so its keys share one error.
        const create = () => new UnavailableError(kind, message + timeline(), { requestId, cause });
        results.fill(kind === "busy" ? withoutStack(create) : create());
        unfinished = 0;
        end();
      }
      for (const entry of entries) {
        const reason = entry.lastFailure ? `; the last failure was: ${entry.lastFailure}` : "";
        if (!entry.done) entry.fail(kind, message + reason + timeline(entry), UnavailableError, cause);
      }
    };
    const end = (last?: Entry) => {
      clearTimeout(timer);
      reservation.leave();
      this.open.delete(stop);
      cancellable?.delete(stop);
      report?.(entries, results, last);
      deliver(results);
    };
    const addEntry = (input: I, i: number) => {
      const settle = (result: unknown, entry?: Entry) => {
        results[i] = result as T | SeqsvrError;
        unfinished--;
        if (unfinished === 0) end(entry);
      };
      try {
        const route = reservation.routes[i] ?? this.backend.router.seeds;
        entries.push(new Entry(operation, space, prepare(input), reservation, route, settle));
      } catch (error) {
        if (!(error instanceof SeqsvrError)) throw error;
        settle(error);
      }
    };
    const decide = (admitted: boolean) => {
      if (!admitted) return stop("busy", overloaded);
      inputs.forEach(addEntry);
      if (this.closed) stop("closed", "the client is closed");
      else if (signal?.aborted) stop("cancelled", "the call was cancelled", signal.reason);
      else if (entries.length > 0) this.backend.submit(entries);
    };

    const reservation = new Reservation(this.#order, timeout, now + timeout, decide);
    if (inputs.length === 0) end();
    else if (this.closed || signal?.aborted) decide(true);
    else reservation.enter(now, this.backend.router, operation, space, inputs.map(keyOf));

    if (unfinished > 0) {
      timer = setTimeout(expire, timeout, stop, reservation, entries);
      this.open.add(stop);
      cancellable?.add(stop);
    }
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

  /** Returns the function that ends a call's report. The hook runs later, in the async context that is current now. */
  #reporter(operation: Operation, space: string, keys: number, started: number) {
    let publish: (event: CallEvent) => void;
    void new Promise<CallEvent>((resolve) => (publish = resolve)).then((event) => this.#report(event));
    return (entries: Entry[], results: unknown[], last: Entry | undefined) => {
      const now = performance.now();
      const attempts = entries.reduce((most, entry) => Math.max(most, entry.attempts), 0);
      const error = results.find((result) => result instanceof SeqsvrError);
      publish({ operation, space, keys, duration: now - started, attempts, error, ...factsOf(last, started, now) });
    };
  }

  async #report(event: CallEvent): Promise<void> {
    try {
      await this.#onCall?.(event);
    } catch (error) {
      process.emitWarning(`the onCall hook failed: ${String(error)}`, "SeqsvrWarning");
    }
  }
}
