import type { Cluster, Node } from "./cluster.js";
import type { Router } from "./router.js";
import type { TableJson } from "./routetable.js";
import type { Request } from "./transport.js";

/** A program that ends after one call need not wait for discovery. Times are in milliseconds. */
const startDelay = 20;
const timeout = 2000;
/** A node that has accepted the connection gets more time, because asking again would add to its load. */
const maxWaits = 3;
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
  #installed = false;
  #switches = 0;
  #fetchAt = 0;
  #pollAt = 0;
  /** The fetches since a table last brought what a reply had announced. */
  #polls = 0;

  constructor(
    private readonly cluster: Cluster,
    private readonly router: Router,
  ) {}

  /** Learns from a request. If it was `silent`, the client may soon need every address. */
  heard(node: Node, request: Request, silent: boolean): void {
    if (this.#switches !== this.cluster.switches) this.#forget();
    const now = performance.now();
    this.#checkNodes(now, silent);
    if (!request.routes || now < this.#fetchAt) return;
    const lag = this.#lag(request.routes);
    const wantsPoll = now >= this.#pollAt && !request.congested && (lag < 0 || this.#lacksSet());
    if (lag > 0 || (wantsPoll && this.router.stateOf(request.routes[1] ?? "").budget.spendSpare(now))) {
      this.#fetchAt = Infinity;
      setTimeout(() => void this.#fetch(node, request.routes ?? [], lag > 0), startDelay).unref();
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
    const reachable = (address: string) => this.#nodes.get(address)?.reachable;
    return this.#installed && (this.#table?.sets.some((set) => !set.nodes.some(reachable)) ?? false);
  }

  async #fetch(node: Node, announced: string[], newer: boolean): Promise<void> {
    const switches = this.cluster.switches;
    try {
      const table = JSON.parse(await this.#get(node, "/v1/routes")) as TableJson;
      if (switches === this.cluster.switches) this.#adopt(table);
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

  #adopt(table: TableJson): void {
    // The node may never have reached a Set that the client knows.
    const known = (name: string) => this.#table?.sets.find((set) => set.name === name);
    table.sets = table.sets.map((set) => (set.version === 0 ? (known(set.name) ?? set) : set));
    this.#nodes = this.cluster.discover(table.sets.flatMap((set) => set.nodes));
    this.#table = table;
    if (this.#installed || [...this.#nodes.values()].some((node) => node.reachable)) this.#install();
  }

  /** Until some node is reachable, routes would only split the batches that go to a proxy. */
  #install(): void {
    if (!this.#table) return;
    this.router.install(this.#table, this.cluster, this.#nodes);
    this.#installed = true;
  }

  #forget(): void {
    this.#switches = this.cluster.switches;
    this.#table = undefined;
    this.#installed = false;
    this.#nodes = this.cluster.discover([]);
    this.router.clear();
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
      await this.#get(node, checkPath);
      node.reachable = node.everReached = true;
      node.failedChecks = 0;
      if (!this.#installed) this.#install();
    } catch {
      node.failedChecks++;
    }
    node.checkedAt = performance.now();
  }

  #get(node: Node, path: string): Promise<string> {
    let waits = 0;
    const keepWaiting = () => ++waits < maxWaits;
    return this.cluster.exchange(node, { method: "GET", path, body: () => "", timeout, keepWaiting });
  }
}
