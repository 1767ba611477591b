import { performance } from "./clock.js";
import type { Cluster, Node } from "./cluster.js";

/** The least milliseconds between the starts of two checks. */
const interval = 5000;
/** The same, once the client has a sign of another cluster. */
const suspectInterval = 1000;
/** One address may lead to two clusters, so a seed's vote for another needs this many equal answers in a row. */
const answersPerVote = 10;
/** Fewer failed checks of a seed in a row may be due to a restart. */
const failuresBeforeWarning = 3;

/**
 * Asks the seeds in turn which cluster they belong to. Calls do not show that an operator has pointed the seeds
 * at another cluster, because calls go to discovered nodes, or use connections from before the change.
 */
export class SeedCheck {
  /** Undefined until the client has its cluster's ID, and has made a request. */
  #dueAt: number | undefined;
  #suspectAt = -Infinity;
  #running = false;
  #turn: number;
  /** How many checks of each seed have failed in a row. */
  readonly #failures = new Map<Node, number>();

  constructor(private readonly cluster: Cluster) {
    this.#turn = cluster.seeds.indexOf(cluster.current); // It was chosen at random, which spreads the clients.
  }

  /** Asks the next seed, and the others only if that one names another cluster. */
  startIfDue(): void {
    const { clusterId, seeds } = this.cluster;
    if (clusterId === undefined) return;
    const now = performance.now();
    this.#dueAt ??= now + interval;
    if (now < this.#dueAt || this.#running) return;
    this.#dueAt = now + interval;
    const next = this.#turn++ % seeds.length;
    void this.#run(seeds.slice(next, next + 1));
  }

  /** Asks all seeds. */
  suspect(): void {
    const now = performance.now();
    if (now < this.#suspectAt || this.#running) return;
    this.#suspectAt = now + suspectInterval;
    void this.#run(this.cluster.seeds);
  }

  /** A minority for another cluster has more likely reused the seeds' addresses. */
  async #run(first: Node[]): Promise<void> {
    const { cluster } = this;
    const votes: string[] = [];
    const ask = async (seed: Node) => {
      const clusterId = await this.#check(seed);
      if (clusterId === undefined) return;
      votes.push(clusterId);
      if (2 * votes.filter((vote) => vote === clusterId).length <= cluster.seeds.length) return;
      cluster.otherCluster = clusterId === cluster.clusterId ? undefined : clusterId;
    };
    this.#running = true;
    await Promise.all(first.map(ask));
    if (votes.some((vote) => vote !== cluster.clusterId)) {
      await Promise.all(cluster.seeds.filter((seed) => !first.includes(seed)).map(ask));
    }
    this.#running = false;
  }

  /** Like `#voteOf`, but a seed that fails has no vote. Calls may bypass that seed, so only a warning shows it. */
  async #check(seed: Node): Promise<string | undefined> {
    try {
      const vote = await this.#voteOf(seed);
      this.#failures.delete(seed);
      return vote;
    } catch (error) {
      const failures = (this.#failures.get(seed) ?? 0) + 1;
      this.#failures.set(seed, failures);
      if (failures === failuresBeforeWarning && !this.cluster.closed) {
        const problem = `${failures} checks of the seed ${seed.endpoint.name} have failed in a row`;
        const risk = "so the client may not notice a move to another cluster";
        process.emitWarning(`${problem}, ${risk}: ${(error as Error).message}`, "SeqsvrWarning");
      }
      return undefined;
    }
  }

  /** Returns the ID of the cluster that a seed steadily names. For the own one, one answer is enough. */
  async #voteOf(seed: Node): Promise<string | undefined> {
    const answers = new Set<string>();
    for (let i = 0; i < answersPerVote; i++) {
      const clusterId = await this.cluster.identify(seed);
      if (clusterId === this.cluster.clusterId) return clusterId;
      answers.add(clusterId);
    }
    return answers.size === 1 ? [...answers][0] : undefined;
  }
}
