import type { Entry } from "./backend.js";
import { performance } from "./clock.js";
import type { Cluster, Node } from "./cluster.js";
import { UnavailableError } from "./errors.js";
import type { Request } from "./exchange.js";
import { MalformedReply } from "./head.js";
import { endRunOf, newRequestId } from "./requestid.js";
import type { Route } from "./router.js";
import type { Window } from "./window.js";
import { decoders, encode, Failure, hasKeys, maxNodeTimeout, pathOf, type Result } from "./wire.js";

/** How many waits of silence an attempt outlasts before its connection is closed. */
const maxWaits = 8;
/** A silence that congestion does not explain, whatever the Set's other nodes report. */
const deadAfterWaits = 3;
/** The bounds of the pause before a retry that is not prompt, in milliseconds. */
export const longBackoffMin = 125;
export const longBackoffMax = 250;

/** An entry, with what its earlier attempts have shown about how to send it. */
export interface Job {
  readonly entry: Entry;
  /** Jobs of one scope can share a request if their groups are equal. */
  readonly group: string;
  failures: number;
  /** Whether a node has reported that it could not serve this very key in time. */
  slow: boolean;
  /** Whether its commit has timed out at an overloaded node. */
  timedOut: boolean;
  /** Whether the job's next retry must not be prompt. */
  longBackoff?: boolean;
  /** Whether a retry has skipped its long back-off. */
  usedUrgentRetry?: boolean;
  /** Whether a node has failed the job, which then no longer insists on the key's owner. */
  detour?: boolean;
  /** The node's message, if the latest attempt has found the key's Set down. */
  setDown?: string | undefined;
  /** The request that holds the job's line. */
  request?: Request | undefined;
}

/**
 * One request for jobs of the same group, and what its reply means for each of them.
 *
 * An attempt without a reply after its wait is *overdue*, if the budget allows a second one. Its jobs are
 * then retried as after any failure, but it keeps listening, and the first result for an entry counts.
 *
 * It listens even after its calls have ended. Closing the connection would cost a slow node another
 * handshake, and lose the reply that reports its congestion.
 */
export class Attempt {
  readonly #node: Node;
  /** ID calls pass no window. */
  readonly #window: Window | undefined;
  #sentAt = 0;
  #waits = 0;

  constructor(
    private readonly cluster: Cluster,
    private readonly route: Route,
    detour: boolean,
    private readonly head: Entry,
    private jobs: Job[],
    /** Whether the request could hold no more keys. */
    private readonly full: boolean,
  ) {
    const { state, choice, owner } = route;
    const direct = owner?.reachable && !detour && !state.down;
    this.#node = direct ? owner : (choice?.pick(performance.now(), state.down) ?? cluster.current);
    this.#window = hasKeys(head.operation) ? state.windowOf(head.operation, route.exact) : undefined;
  }

  /** Resolves when the attempt ends or is overdue, with the highest failure count among the jobs that it failed, or 0. */
  run(): Promise<number> {
    const { cluster, head } = this;
    const now = performance.now();
    for (const { entry } of this.jobs) this.#refuseIfLate(entry, now, 0, "not sent: the Set is overloaded");
    this.jobs = this.jobs.filter((job) => job.entry.sendable);
    if (this.jobs.length === 0) return Promise.resolve(0);
    const { name } = this.#node.endpoint;
    for (const { entry } of this.jobs) {
      entry.attempts++;
      if (entry.node !== name) entry.nodeTime = 0;
      entry.node = name;
    }
    const failures = Math.max(...this.jobs.map((job) => job.failures));
    // A failover may meet two bad nodes in a row, and the late replies of the first raise the estimate.
    // So only slow keys wait longer in a resend, or for a node that has not proved itself yet.
    const adaptive = (failures === 0 && this.#node.proven) || this.jobs.every((job) => job.slow);
    const wait = cluster.attemptTimeout(failures, adaptive ? topicOf(this.route, head) : "");
    const body = () => {
      this.jobs = this.jobs.filter((job) => job.entry.sendable);
      if (this.jobs.length === 0) return undefined;
      const entries = this.jobs.map((job) => job.entry);
      this.#sentAt = performance.now();
      for (const entry of entries) {
        entry.inFlight = true;
        entry.firstSentAt ??= this.#sentAt;
      }
      return encode(head, entries, Math.min(this.#nodeTimeout(wait), this.#timeLeft()));
    };
    return new Promise((resolve) => {
      const keepWaiting = () => {
        this.#waits++;
        if (!request.overdue && this.#mayMoveOn()) resolve(this.#overdue(request));
        return this.#waits < maxWaits;
      };
      const method = head.operation === "parse_id" ? "GET" : "POST";
      const request: Request = { method, path: pathOf(head), body, timeout: wait, keepWaiting };
      for (const job of this.jobs) job.request = request;
      void this.#send(request).then((reply) => {
        this.#observe(reply instanceof Failure ? [reply] : reply, request);
        if (!request.overdue) resolve(this.#settle(request, reply));
        else this.#settleLate(request, reply);
      });
    });
  }

  /**
   * Refuses an entry that a congested Set would answer too late, if it were sent after the given pause.
   * A number that may exist is still worth asking for.
   */
  #refuseIfLate(entry: Entry, now: number, pause: number, message: string): void {
    const { deadline, timeout } = entry.permit;
    if (!this.#window || entry.uncertain || deadline - now - pause >= this.#window.timeNeeded(now, timeout)) return;
    this.#window.limit.missed = now;
    entry.fail("busy", message, UnavailableError);
  }

  /**
   * A congested node must know when the first caller leaves, to refuse a request that has queued for too long.
   * A caller with too little time, or with far less than the others, must not shorten theirs.
   */
  #timeLeft(): number {
    if (!this.#window?.limit.congested(this.#sentAt)) return Infinity;
    const times = this.jobs.map((job) => job.entry.permit.deadline - this.#sentAt);
    const longest = Math.max(...times);
    const enough = Math.max(this.#window.latency.bound, longest / 4);
    return Math.max(1, Math.min(longest, ...times.filter((time) => time >= enough)));
  }

  /**
   * A node gives up before the wait ends, so that one slow key does not hold back the others'
   * results. If there are no such others, it may finish a slow commit instead. A resend to a node that
   * is cut off should fail early, so it gets that time only once a node has found the key slow.
   */
  #nodeTimeout(wait: number): number {
    const alone = this.jobs.every((job) => job.failures === 0 && job.entry.args.key === this.head.args.key);
    if (alone || this.jobs.every((job) => job.slow)) return maxNodeTimeout;
    // A commit that the node abandons still takes its numbers, and there is no second attempt to make way for.
    // The congestion may have been reported by another node, and this one may be cut off.
    const waits = this.#node.proven && this.#window?.limit.congested(this.#sentAt) ? 2 : 1;
    return waits * wait - this.cluster.transitTime;
  }

  /** Returns a value or a Failure for each job, or the Failure of the whole request. */
  async #send(request: Request): Promise<unknown[] | Failure> {
    try {
      const text = await this.cluster.send(this.#node, request);
      return decode(this.head, this.jobs, text);
    } catch (error) {
      if (error instanceof Failure) return error;
      // The right reply may still come, and would pass for that of the next request.
      request.exchange?.connection.close();
      return new Failure(
        "unavailable",
        error instanceof MalformedReply ? error.message : "the reply is malformed",
        0,
        true,
      );
    }
  }

  /** Tells the window and the budget what a reply shows. */
  #observe(outcomes: unknown[], request: Request): void {
    const { congested = false, routes } = request.exchange?.reply ?? {};
    const { state, choice } = this.route;
    const now = performance.now();
    const failures = outcomes.filter((outcome) => outcome instanceof Failure);
    const overloaded = failures.some((failure) => failure.overloaded);
    if (congested || overloaded) state.budget.freeze(now);
    if (overloaded) this.#window?.refused(now, this.#sentAt);
    const keys = outcomes.length - failures.length;
    // The congestion of a node that reports a Set as down comes from the calls of other Sets.
    this.#window?.answered(now, { sent: this.#sentAt, keys, congested: congested && !state.down, full: this.full });
    if (keys === 0) return;
    state.served(now);
    choice?.served(now, routes?.[3]);
  }

  /** Calls that were never sent move on for free. */
  #mayMoveOn(): boolean {
    if (this.#sentAt === 0 && this.#isAwaited()) return true;
    const { budget } = this.route.state;
    if (this.#waits >= deadAfterWaits) budget.thaw();
    return budget.spend(performance.now());
  }

  #overdue(request: Request): number {
    request.overdue = true;
    const sent = this.#sentAt > 0;
    const failures = this.#settle(
      request,
      new Failure("unavailable", `no reply within ${request.timeout} ms`, 0, sent),
    );
    if (!sent) this.jobs = []; // It is still connecting, and only leaves its connection to a later request.
    for (const job of this.jobs) job.entry.overdueAttempts++;
    return failures;
  }

  #isAwaited(): boolean {
    return this.jobs.some((job) => !job.entry.done);
  }

  #settle(request: Request, reply: unknown[] | Failure): number {
    for (const job of this.jobs) job.request = undefined;
    const whole = reply instanceof Failure;
    if (!whole) this.#measure(request, reply);
    const served: Entry[] = [];
    const retries = new Map<Job, Failure>();
    this.jobs.forEach((job, i) => {
      const { entry } = job;
      const outcome = whole ? reply : reply[i];
      entry.inFlight = false;
      entry.nodeTime = request.exchange?.reply?.nodeTime ?? entry.nodeTime;
      job.setDown = undefined;
      if (!(outcome instanceof Failure)) {
        served.push(entry);
        entry.finish(outcome);
        return;
      }
      entry.uncertain ||= outcome.uncertain;
      if (!outcome.retryable) {
        refuse(entry, outcome);
        if (!entry.sendable) return;
      }
      entry.lastFailure = `${this.#node.url.host}: ${outcome.message}`;
      retries.set(job, outcome);
    });
    // This may fail other entries of the request, which by now no longer count as in flight.
    for (const entry of served) entry.permit.served(entry);
    return retries.size > 0 ? this.#planRetries(request, retries, !whole) : 0;
  }

  /** Decides where and how soon failed jobs are sent again, and returns their highest failure count. */
  #planRetries(request: Request, retries: Map<Job, Failure>, itemized: boolean): number {
    const { state, choice } = this.route;
    const now = performance.now();
    const causes = [...retries.values()];
    // A node that is cut off reports its own Set as down, so the first such report only sends the jobs elsewhere.
    const credible = state.down || !choice?.owns(this.#node) || this.jobs.some((job) => job.detour);
    const blamed = causes.find((cause) => (cause.setDown && credible ? state.suspectsNode(now) : !cause.overloaded));
    if (blamed && choice) {
      choice.avoid(now, this.#node, blamed);
      this.cluster.leaveAddress(blamed, request);
      this.cluster.discovery?.heard(this.#node, request, blamed.silent);
    } else if (blamed) {
      this.cluster.avoid(this.#node, blamed, request);
    }
    const prompt = !causes.some(({ status }) => status === 429 || status === 504) || state.budget.spendSpare(now);
    const earliestAnswer = now + longBackoffMax + (this.#window?.latency.bound ?? 0);
    let failures = 0;
    for (const [job, cause] of retries) {
      const { entry } = job;
      const down = cause.setDown && credible;
      // The long back-off must not use up the only chance to learn a number that may exist.
      const urgent = !prompt && entry.uncertain && !job.usedUrgentRetry && entry.permit.deadline < earliestAnswer;
      job.usedUrgentRetry ||= urgent;
      job.longBackoff = down || !(prompt || urgent);
      if (down) {
        if (choice) state.down = true;
        job.setDown = cause.message;
        entry.permit.setDown(entry, cause.message);
      } else if (cause.overloaded) {
        // After one timeout, the node may have just been cut off. After two, the commit needs more time.
        job.slow ||= cause.uncertain && job.timedOut;
        job.timedOut ||= cause.uncertain;
        this.#refuseIfLate(entry, now, longBackoffMin, cause.message);
      } else {
        job.slow ||= itemized;
        job.detour = true;
        job.failures++;
      }
      // Failures that are not the node's move a job to the retries, but do not lengthen its waits.
      job.failures = Math.max(job.failures, 1);
      failures = Math.max(failures, job.failures);
    }
    return failures;
  }

  /**
   * Takes only the results from an overdue attempt, because its jobs have passed to the next one. That
   * one may have gone to a failed node, so it is given up if this node has proved to be the quicker.
   */
  #settleLate(request: Request, reply: unknown[] | Failure): void {
    if (!(reply instanceof Failure) && this.#isAwaited()) this.#measure(request, reply);
    this.jobs.forEach((job, i) => {
      const { entry } = job;
      const outcome = reply instanceof Failure ? reply : reply[i];
      if (!(outcome instanceof Failure) && !entry.done) {
        entry.node = this.#node.endpoint.name;
        entry.nodeTime = request.exchange?.reply?.nodeTime ?? 0;
        entry.finish(outcome);
        entry.permit.served(entry);
        if (this.route.choice) this.route.choice.returnTo(this.#node);
        else this.cluster.current = this.#node;
        job.request?.exchange?.fail("an earlier attempt was answered first");
      }
      entry.overdueAttempts--;
      if (entry.refusal) refuse(entry, entry.refusal);
    });
  }

  /** A sample is at most the wait, so that one outage does not slow the next failover much. */
  #measure(request: Request, outcomes: unknown[]): void {
    if (outcomes.some((outcome) => outcome instanceof Failure)) return;
    this.#node.proven = true;
    this.cluster.recordLatency(
      topicOf(this.route, this.head),
      Math.min(performance.now() - this.#sentAt, request.timeout),
    );
  }
}

/** Latency is estimated for each Set, operation and space, because only some of them wait for a commit. */
function topicOf({ set }: Route, { operation, space }: Entry): string {
  return `${set} ${operation} ${space}`;
}

/** Applies a failure that repeating the same request cannot mend. */
function refuse(entry: Entry, failure: Failure): void {
  if (failure.kind !== "request_id_expired") {
    entry.fail(failure.kind, failure.message);
  } else if (entry.overdueAttempts > 0) {
    entry.refusal = failure;
  } else if (entry.uncertain) {
    entry.fail("unknown_result", "an earlier attempt may have allocated, and the cluster has forgotten its request ID");
  } else if (entry.args.generatedId) {
    endRunOf(entry.args.requestId);
    entry.args.requestId = newRequestId(); // The old one has allocated nothing, so the entry is sent again.
  } else {
    entry.fail(failure.kind, failure.message);
  }
}

/** Returns a value or a Failure for each key, or throws if the reply is malformed. */
function decode({ operation }: Entry, jobs: Job[], text: string): unknown[] {
  const reply = JSON.parse(text) as Result & { results: Result[] };
  if (!hasKeys(operation)) return [decoders[operation](reply)];
  if (reply.results.length !== jobs.length) throw new RangeError("wrong number of results");
  if (jobs.some((job, i) => job.entry.args.key !== reply.results[i]?.key)) {
    throw new MalformedReply("the reply has a result for another key");
  }
  const decoder = decoders[operation];
  return reply.results.map((result) => (result.error ? Failure.of(result.error) : decoder(result)));
}
