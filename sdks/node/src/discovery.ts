import { performance, setImmediate, setTimeout } from "./clock.js";
import { backgroundRequest, type Cluster, type Node } from "./cluster.js";
import type { Request } from "./exchange.js";
import type { Router } from "./router.js";
import type { SetJson, TableJson } from "./routetable.js";

/** A program that ends after one call need not wait for discovery. Times are in milliseconds. */
const startDelay = 20;
/** The least time between two fetches, or two checks of a node. The retry budget refills at this rate. */
const pauseMin = 500;
const pollPauseMax = 30_000;
const checkPauseMax = 2000;
/** Every user may parse an ID, so this shows that the node accepts the client's credentials. */
const checkPath = "/v1/ids/segment/1";

/**
 * Fetches routes and checks their addresses in the background. Only the end of a call's request, or
 * the start of a watch's, sets it going. So an idle client sends nothing.
 */
export class Discovery {
  #table: TableJson | undefined;
  #nodes = new Map<string, Node>();
  /** The address that was recommended for one of the Sets when the table was fetched. */
  #recommended: string | undefined;
  #installed = false;
  #fetchAt = 0;
  #pollAt = 0;
  /** The fetches since a table last brought what a reply had announced. */
  #polls = 0;
  #explained = false;

  constructor(
    private readonly cluster: Cluster,
    private readonly router: Router,
  ) {}

  /** Learns from a request. If it was `silent`, the client may soon need every address. */
  heard(node: Node, request: Request, silent: boolean): void {
    const { routes, congested = false } = request.exchange?.reply ?? {};
    const now = performance.now();
    this.#checkNodes(now, silent);
    if (!routes || now < this.#fetchAt) return;
    const lag = this.#lag(routes);
    const wantsPoll = now >= this.#pollAt && !congested && (lag < 0 || this.#lacksSet());
    if (lag > 0 || (wantsPoll && this.router.stateOf(routes[1] ?? "").budget.spendSpare(now))) {
      this.#fetchAt = Infinity;
      setTimeout(() => void this.#fetch(node, routes, lag > 0), startDelay).unref();
    }
  }

  /** Positive if a node has newer routes. Negative if it has older ones, as after a restore. */
  #lag([mapVersion, set, setVersion]: string[]): number {
    const ofMap = Number(mapVersion) - (this.#table?.map_version ?? 0);
    const ofSet = Number(setVersion) - (this.#table?.sets.find(({ name }) => name === set)?.version ?? 0);
    return Math.max(ofMap, ofSet) || Math.min(ofMap, ofSet);
  }

  /** A Set without a reachable node may have new addresses, which no reply would announce. */
  #lacksSet(): boolean {
    return this.#installed && (this.#table?.sets.some((set) => !this.#reaches(set)) ?? false);
  }

  #reaches(set: SetJson): boolean {
    return set.nodes.some((address) => this.#nodes.get(address)?.reachable);
  }

  /**
   * A node that is cut off from another Set has old routes for it, or none. They replace newer ones only
   * if those lead nowhere, as after a restore at new addresses.
   */
  #choose(fetched: SetJson, sendersSet: string | undefined): SetJson {
    const known = this.#table?.sets.find(({ name }) => name === fetched.name);
    if (!known || fetched.version >= known.version) return fetched;
    return fetched.version === 0 || (fetched.name !== sendersSet && this.#reaches(known)) ? known : fetched;
  }

  async #fetch(node: Node, announced: string[], newer: boolean): Promise<void> {
    this.#recommended = announced[3];
    try {
      const text = await this.cluster.exchange(node, backgroundRequest("GET", "/v1/routes", false));
      this.#adopt(JSON.parse(text) as TableJson, announced[1]);
    } catch {
      // Nodes forward the calls meanwhile.
    }
    const now = performance.now();
    const caughtUp = this.#lag(announced) <= 0;
    // A table that is not in use, as behind a load balancer, need not be fresh.
    this.#polls = newer && caughtUp && this.#installed ? 0 : this.#polls + 1;
    this.#pollAt = now + Math.min(pauseMin * 2 ** this.#polls, pollPauseMax);
    this.#fetchAt = caughtUp && this.#installed ? now + pauseMin : this.#pollAt;
    this.#checkNodes(now, false);
  }

  #adopt(table: TableJson, sendersSet: string | undefined): void {
    table.sets = table.sets.map((set) => this.#choose(set, sendersSet));
    const addresses = table.sets.flatMap((set) => set.nodes);
    this.#nodes = this.cluster.discover(addresses);
    const ignored = this.cluster.tunnelled ? addresses.find((address) => !this.#nodes.has(address)) : undefined;
    if (ignored !== undefined && this.#nodes.values().every((node) => node.seed)) {
      this.#explain(
        `they are on loopback without TLS, as a tunnel is, and the token would travel to ${ignored} in clear text`,
        "Set SEQ_DISCOVERY=on if that network is safe",
      );
    }
    this.#table = table;
    if (this.#installed || this.#nodes.values().some((node) => node.reachable)) this.#install();
  }

  /** Until some node is reachable, routes would only split the batches that go to a proxy. */
  #install(): void {
    if (!this.#table) return;
    this.router.install(this.#table, this.cluster, this.#nodes, this.#recommended);
    // The keys that are already queued for a seed leave first, or they would open a new connection to it.
    setImmediate(() => this.cluster.releaseSeeds([...this.#nodes.values()]));
    this.#installed = true;
  }

  /** For an address that has never answered, the pause doubles without limit. */
  #checkNodes(now: number, urgent: boolean): void {
    for (const node of this.#nodes.values()) {
      if (node.reachable) continue;
      const longest = urgent || node.everReached ? checkPauseMax : Infinity;
      if (now - node.checkedAt >= Math.min(pauseMin * 2 ** node.failedChecks, longest)) void this.#check(node);
    }
  }

  async #check(node: Node): Promise<void> {
    node.checkedAt = Infinity;
    try {
      // A node has few connections to spare, and this client may never call it.
      await this.cluster.exchange(node, backgroundRequest("GET", checkPath, true));
      node.reachable = node.everReached = true;
      node.failedChecks = 0;
      if (!this.#installed) this.#install();
    } catch (error) {
      node.failedChecks++;
      node.checkFailure = (error as Error).message;
      this.#explainFailedChecks();
    }
    node.checkedAt = performance.now();
  }

  #explainFailedChecks(): void {
    const discovered = [...this.#nodes.values()].filter((node) => !node.seed);
    const first = discovered[0];
    if (!first || discovered.some((node) => node.everReached || node.failedChecks === 0)) return;
    this.#explain(
      `no discovered address has passed its check (${first.address}: ${first.checkFailure})`,
      "Make the nodes' advertised addresses reachable",
    );
  }

  /** This is no warning, because all calls work. Standard output may be the program's data. */
  #explain(cause: string, remedy: string): void {
    if (this.#explained || this.cluster.closed) return;
    this.#explained = true;
    const line = `the client stays with its seeds, because ${cause}. ${remedy}, or set SEQ_DISCOVERY=off to omit this line.`;
    console.error(`seqsvr: ${line.replace(/\s+/g, " ")}`);
  }
}
