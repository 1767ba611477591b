// Coalesces entries into requests, and retries them.
//
// An entry waits in the *line* of its key. A line is in exactly one state: ready in a lane, held by
// a request, or pausing before a retry. So a key keeps its order: only an overdue request can still
// be under way, and each later one starts with the same entries.
// A *lane* has the lines whose first entries can share a request. A line follows a new route only
// between requests. A *scope* has the lines and lanes of one space and operation.
import { Attempt, type Job, longBackoffMax, longBackoffMin } from "./attempt.js";
import type { Backend, Entry, Feed, Sink } from "./backend.js";
import { setImmediate, setTimeout } from "./clock.js";
import { Cluster } from "./cluster.js";
import { Discovery } from "./discovery.js";
import { StreamFeed } from "./feed.js";
import { List, type Listed } from "./list.js";
import { type Route, Router } from "./router.js";
import { SeedCheck } from "./seedcheck.js";
import type { ClientOptions, Operation } from "./types.js";
import { largeCall } from "./window.js";
import { hasKeys, maxKeyListBytes, sizeOf } from "./wire.js";

const maxKeys = 1000;
const requestsPerSet = 32;
const requestsPerLane = 2;
/** Above so many spaces, the scopes of the idle ones are dropped. */
const spacesKept = 100;

class Scope {
  readonly lines = new Map<string, Line>();
  readonly lanes = new Map<string, Lane>();
}

class Line implements Listed<Line> {
  list: List<Line> | undefined;
  before: Line | undefined;
  after: Line | undefined;

  constructor(
    readonly scope: Scope,
    readonly key: string,
    readonly jobs: Job[],
  ) {}
}

interface Lane {
  readonly scope: Scope;
  readonly name: string;
  readonly group: string;
  route: Route;
  readonly detour: boolean;
  readonly ready: List<Line>;
  requests: number;
}

export class Dispatcher implements Backend {
  readonly router = new Router();
  readonly #cluster: Cluster;
  readonly #scopes = new Map<string, Map<Operation, Scope>>();
  /** The lanes that can send a request now, in the order in which they get their turn. */
  readonly #runnable = new Set<Lane>();
  #flushScheduled = false;

  constructor(options: ClientOptions) {
    this.#cluster = new Cluster(options);
    this.#cluster.seedCheck = new SeedCheck(this.#cluster);
    if (this.#cluster.discovers) this.#cluster.discovery = new Discovery(this.#cluster, this.router);
  }

  submit(entries: Entry[]): void {
    for (const entry of entries) {
      const { operation, space, args } = entry;
      const scope = this.#scopeOf(operation, space);
      const group = operation === "advance" ? JSON.stringify(args.shared) : "";
      const job = { entry, group, failures: 0, slow: false, timedOut: false };
      const line = scope.lines.get(args.key);
      if (line) {
        line.jobs.push(job);
        // The line is backing off, and the call's other keys must not wait for its next attempt.
        const setDown = line.jobs[0]?.setDown;
        if (setDown !== undefined) entry.permit.setDown(entry, setDown);
      } else {
        const created = new Line(scope, args.key, [job]);
        scope.lines.set(args.key, created);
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

  /** ID calls share nothing. A key's writes share a line, and reads do not wait for them. */
  #scopeOf(operation: Operation, space: string): Scope {
    if (!hasKeys(operation)) return new Scope();
    let scopes = this.#scopes.get(space);
    if (!scopes) {
      if (this.#scopes.size >= spacesKept) this.#dropIdleScopes();
      this.#scopes.set(space, (scopes = new Map<Operation, Scope>()));
    }
    const kind = operation === "advance" ? "alloc" : operation;
    let scope = scopes.get(kind);
    if (!scope) scopes.set(kind, (scope = new Scope()));
    return scope;
  }

  #dropIdleScopes(): void {
    for (const [space, scopes] of this.#scopes) {
      if (scopes.values().every((scope) => scope.lines.size === 0)) this.#scopes.delete(space);
    }
  }

  /** Puts a line into the lane of its first unfinished job, or forgets it. */
  #release(line: Line): void {
    const { scope } = line;
    const head = line.jobs.find((job) => job.entry.sendable);
    if (!head) {
      scope.lines.delete(line.key);
      return;
    }
    if (head !== line.jobs[0]) line.jobs.splice(0, line.jobs.indexOf(head));
    const { entry, group, detour = false } = head;
    const stale = entry.permit.generation !== this.router.generation;
    const route = stale ? this.router.lookup(entry.space, entry.args.key) : entry.route;
    // Retries and large calls have their own lanes, so that they do not hold up the other keys.
    const size = entry.permit.routes.length > largeCall ? "large " : "";
    const name = route.name + (head.failures === 0 ? size : `retry ${detour} `) + group;
    let lane = scope.lanes.get(name);
    if (!lane) {
      lane = { scope, name, group, route, detour, ready: new List(), requests: 0 };
      scope.lanes.set(name, lane);
    }
    lane.route = route;
    lane.ready.add(line);
    this.#schedule(lane);
  }

  #schedule(lane: Lane): void {
    if (lane.ready.first && lane.requests < requestsPerLane) this.#runnable.add(lane);
    else if (lane.requests === 0) lane.scope.lanes.delete(lane.name);
    if (this.#runnable.size > 0) this.#scheduleFlush();
  }

  /** Sends at the end of this turn of the event loop, so that the calls made in it leave together. */
  #scheduleFlush(): void {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    setImmediate(() => {
      this.#flushScheduled = false;
      for (const lane of this.#runnable) {
        if (lane.route.state.requests === requestsPerSet) continue;
        this.#runnable.delete(lane);
        void this.#serve(lane);
      }
    });
  }

  async #serve(lane: Lane): Promise<void> {
    const { lines, jobs } = take(lane);
    const { route, detour } = lane;
    const full = jobs.length === maxKeys || lane.ready.first !== undefined;
    lane.requests++;
    route.state.requests++;
    this.#schedule(lane);
    const failures = jobs[0] ? await new Attempt(this.#cluster, route, detour, jobs[0].entry, jobs, full).run() : 0;
    lane.requests--;
    route.state.requests--;
    const failed = new Set(failures > 0 ? jobs.filter((job) => job.entry.sendable) : []);
    const pausing: Line[] = [];
    const pausingLong: Line[] = [];
    for (const line of lines) {
      const retried = failed.size > 0 && line.jobs.find((job) => failed.has(job));
      if (!retried) this.#release(line);
      else if (retried.longBackoff) pausingLong.push(line);
      else pausing.push(line);
    }
    if (pausing.length > 0) this.#pause(pausing, this.#cluster.backoff(failures));
    if (pausingLong.length > 0)
      this.#pause(pausingLong, longBackoffMin + Math.random() * (longBackoffMax - longBackoffMin));
    this.#schedule(lane);
  }

  /** The lines share a timer, so that the keys of a call are retried together. */
  #pause(lines: Line[], milliseconds: number): void {
    const resume = () => lines.forEach((line) => this.#release(line));
    setTimeout(resume, milliseconds).unref(); // The calls' own timers keep the process alive.
  }
}

/** Removes lines from a lane, and returns them with as many of their first jobs as fit in a request. */
function take(lane: Lane): { lines: Line[]; jobs: Job[] } {
  const lines: Line[] = [];
  const jobs: Job[] = [];
  let bytes = 0;
  const full = () => jobs.length === maxKeys || bytes >= maxKeyListBytes;
  for (let line; (line = lane.ready.first) && !full();) {
    lane.ready.remove(line);
    lines.push(line);
    for (const job of line.jobs) {
      if (!job.entry.sendable) continue;
      if (job.group !== lane.group || full()) break;
      jobs.push(job);
      bytes += sizeOf(job.entry);
    }
  }
  return { lines, jobs };
}
