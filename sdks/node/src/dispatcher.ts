// Coalesces entries into requests, and retries them.
//
// An entry waits in the *line* of its key. A line is in exactly one state: ready in a lane, held by
// a request, or pausing before a retry. So a key is never in two requests, and keeps its order.
// A *lane* has the lines whose first entries can share a request.
import type { Backend, Entry, Feed, Sink } from "./backend.js";
import { Cluster, type Node, oldNode } from "./cluster.js";
import { StreamFeed } from "./feed.js";
import type { ClientOptions } from "./types.js";
import { decoders, encode, Failure, hasKeys, maxKeyListBytes, pathOf, type Result, sizeOf } from "./wire.js";

const maxKeys = 1000;
const maxRequests = 32;
const requestsPerLane = 2;

interface Job {
  readonly entry: Entry;
  /** Jobs can share a request if their groups are equal. */
  group: string;
  /** The most keys in this job's next request. */
  limit: number;
  failures: number;
}

interface Line {
  readonly name: string;
  readonly jobs: Job[];
}

interface Lane {
  readonly name: string;
  readonly group: string;
  readonly limit: number;
  readonly ready: Set<Line>;
  requests: number;
}

export class Dispatcher implements Backend {
  readonly #cluster: Cluster;
  readonly #lines = new Map<string, Line>();
  readonly #lanes = new Map<string, Lane>();
  /** The lanes that can send a request now, in the order in which they get their turn. */
  readonly #runnable = new Set<Lane>();
  #requests = 0;
  #flushScheduled = false;
  #idCalls = 0;

  constructor(options: ClientOptions) {
    this.#cluster = new Cluster(options);
  }

  submit(entries: Entry[]): void {
    for (const entry of entries) {
      const { operation, space, args } = entry;
      // ID calls share nothing. A key's writes share a line, and reads do not wait for them.
      const scope = hasKeys(operation) ? `${space.length} ${space}` : `#${this.#idCalls++}`;
      const group = `${operation} ${scope} ${operation === "advance" ? JSON.stringify(args.shared) : ""}`;
      const name = `${operation === "advance" ? "alloc" : operation} ${scope} ${args.key}`;
      const job = { entry, group, limit: maxKeys, failures: 0 };
      const line = this.#lines.get(name);
      if (line) {
        line.jobs.push(job);
      } else {
        const created = { name, jobs: [job] };
        this.#lines.set(name, created);
        this.#release(created);
      }
    }
  }

  feed(space: string, sink: Sink): Feed {
    return new StreamFeed(this.#cluster, space, sink);
  }

  close(): void {
    this.#cluster.close();
  }

  /** Puts a line into the lane of its first unfinished job, or forgets it. */
  #release(line: Line): void {
    const head = line.jobs.find((job) => !job.entry.done);
    if (!head) {
      this.#lines.delete(line.name);
      return;
    }
    if (head !== line.jobs[0]) line.jobs.splice(0, line.jobs.indexOf(head));
    // Retries have their own lanes, so that keys which are unavailable do not hold up the others.
    const name = head.failures === 0 && head.limit === maxKeys ? head.group : `retry ${head.limit} ${head.group}`;
    let lane = this.#lanes.get(name);
    if (!lane) {
      lane = { name, group: head.group, limit: head.limit, ready: new Set(), requests: 0 };
      this.#lanes.set(name, lane);
    }
    lane.ready.add(line);
    this.#schedule(lane);
  }

  #schedule(lane: Lane): void {
    if (lane.ready.size > 0 && lane.requests < requestsPerLane) this.#runnable.add(lane);
    else if (lane.requests === 0) this.#lanes.delete(lane.name);
    if (this.#runnable.size > 0) this.#scheduleFlush();
  }

  /** Sends at the end of this turn of the event loop, so that the calls made in it leave together. */
  #scheduleFlush(): void {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    setImmediate(() => {
      this.#flushScheduled = false;
      for (const lane of this.#runnable) {
        if (this.#requests === maxRequests) break;
        this.#runnable.delete(lane);
        void this.#serve(lane);
      }
    });
  }

  async #serve(lane: Lane): Promise<void> {
    const { lines, jobs } = take(lane);
    lane.requests++;
    this.#requests++;
    this.#schedule(lane);
    const failures = await this.#attempt(jobs);
    lane.requests--;
    this.#requests--;
    const failed = new Set(failures > 0 ? jobs.filter((job) => !job.entry.done) : []);
    const pausing: Line[] = [];
    for (const line of lines) {
      if (failed.size > 0 && line.jobs.some((job) => failed.has(job))) pausing.push(line);
      else this.#release(line);
    }
    if (pausing.length > 0) {
      // The calls' own timers keep the process alive.
      setTimeout(() => pausing.forEach((line) => this.#release(line)), this.#cluster.backoff(failures)).unref();
    }
    this.#schedule(lane);
  }

  /** Sends one request. Returns the highest failure count among the jobs that it failed, or 0. */
  async #attempt(jobs: Job[]): Promise<number> {
    const head = jobs[0]?.entry;
    if (!head) return 0;
    const node = this.#cluster.current;
    const old = node.old;
    if (old && jobs.some((job) => job.entry.args.count !== head.args.count)) {
      for (const job of jobs) job.group += ` count ${job.entry.args.count}`;
      return 0;
    }
    const timeout = this.#cluster.attemptTimeout(Math.max(...jobs.map((job) => job.failures)));
    const body = () => {
      jobs = jobs.filter((job) => !job.entry.done);
      const entries = jobs.map((job) => job.entry);
      for (const entry of entries) entry.inFlight = true;
      return encode(head, entries, old, timeout);
    };
    for (const job of jobs) job.entry.attempts++;

    let outcomes: unknown[];
    try {
      const request = { path: pathOf(head), body: head.operation === "parse_id" ? undefined : body, timeout };
      const text = await this.#cluster.send(node, request);
      outcomes = decode(head, jobs.length, text);
    } catch (error) {
      const failure = error instanceof Failure ? error : new Failure("unavailable", "the reply is malformed", 0, true);
      // One key can make a node of 0.4.0 refuse the whole request. Halving finds that key.
      const split = jobs.length > 1 && (failure.status === 400 || failure.status === 403);
      if (split || failure === oldNode) {
        for (const job of jobs) {
          job.entry.inFlight = false;
          if (split) job.limit = Math.ceil(jobs.length / 2);
        }
        return 0;
      }
      outcomes = jobs.map(() => failure);
    }
    return this.#settle(node, jobs, outcomes);
  }

  #settle(node: Node, jobs: Job[], outcomes: unknown[]): number {
    let failures = 0;
    jobs.forEach((job, i) => {
      const { entry } = job;
      const outcome = outcomes[i];
      entry.inFlight = false;
      if (!(outcome instanceof Failure)) {
        entry.finish(outcome);
        return;
      }
      entry.uncertain ||= outcome.uncertain;
      if (!outcome.retryable) {
        entry.fail(outcome.kind, outcome.message);
        return;
      }
      if (failures === 0) this.#cluster.avoid(node, outcome);
      entry.lastFailure = `${node.url.host}: ${outcome.message}`;
      job.failures++;
      failures = Math.max(failures, job.failures);
    });
    return failures;
  }
}

/** Removes lines from a lane, and returns them with as many of their first jobs as fit in a request. */
function take(lane: Lane): { lines: Line[]; jobs: Job[] } {
  const lines: Line[] = [];
  const jobs: Job[] = [];
  let bytes = 0;
  const full = () => jobs.length === lane.limit || bytes >= maxKeyListBytes;
  for (const line of lane.ready) {
    if (full()) break;
    lane.ready.delete(line);
    lines.push(line);
    for (const job of line.jobs) {
      if (job.entry.done) continue;
      if (job.group !== lane.group || full()) break;
      jobs.push(job);
      bytes += sizeOf(job.entry);
    }
  }
  return { lines, jobs };
}

/** Returns a value or a Failure for each key, or throws if the reply is malformed. */
function decode({ operation }: Entry, count: number, text: string): unknown[] {
  const reply = JSON.parse(text) as Result & { results: Result[] };
  if (!hasKeys(operation)) return [decoders[operation](reply)];
  if (reply.results.length !== count) throw new RangeError("wrong number of results");
  return reply.results.map((result) => (result.error ? Failure.of(result.error) : decoders[operation](result)));
}
