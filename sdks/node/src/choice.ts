import { avoidFor, type Cluster, type Node } from "./cluster.js";
import type { Failure } from "./wire.js";

/** How long only a Set's own nodes are tried, in milliseconds. It is longer than an election. */
const ownNodesFor = 3000;

/**
 * Chooses the node for those keys of one Set that do not go to an owner. Each Set remembers its own
 * failures, so a node that forwards in vain to a lost Set still gets the keys of the others.
 */
export class Choice {
  #own: Node[] = [];
  #current: Node | undefined;
  #failedLast: Node | undefined;
  #failingSince = Infinity;
  readonly #avoidUntil = new WeakMap<Node, number>();

  /** Starting at the `recommended` node spares the client a connection that it would use only once. */
  constructor(
    private readonly cluster: Cluster,
    recommended: Node | undefined,
  ) {
    this.#current = recommended;
  }

  /** Starts the list at a random node, which spreads the clients. */
  setNodes(nodes: Node[]): void {
    const start = Math.floor(Math.random() * nodes.length);
    this.#own = [...nodes.slice(start), ...nodes.slice(0, start)];
  }

  owns(node: Node): boolean {
    return this.#own.includes(node);
  }

  /** While the Set is `down`, the node that said so keeps its keys: it answers at once, and probes the Set. */
  pick(now: number, down: boolean): Node {
    const current = this.#current;
    if (current?.reachable && (down || this.#own.includes(current))) return current;
    const candidates = this.#own.filter((node) => node.reachable);
    if (candidates.length === 0 || now - this.#failingSince >= ownNodesFor) {
      const fallbacks = this.cluster.fallbacks();
      // All of the Set's addresses may be stale, and trying each would outlast the call.
      if (candidates.length > 0) candidates.unshift(...fallbacks.filter((node) => node.seed));
      if (current?.reachable) candidates.push(current);
      candidates.push(...fallbacks);
    }
    const best = candidates.reduce((a, b) => (this.#rank(now, b) < this.#rank(now, a) ? b : a));
    if (best !== current && this.#failedLast && best !== this.#failedLast) best.proven = false;
    this.#current = best;
    return best;
  }

  /** Records a reply that has served a key, and the address that it recommends. */
  served(now: number, preferred: string | undefined): void {
    this.#failingSince = Infinity;
    this.#failedLast = undefined;
    const node = this.#own.find((own) => own.address === preferred);
    if (node && this.#rank(now, node) === now) this.#current = node;
  }

  avoid(now: number, node: Node, failure: Failure): void {
    this.#avoidUntil.set(node, now + avoidFor(failure));
    this.#failingSince = Math.min(this.#failingSince, now);
    this.#failedLast = node;
    if (node === this.#current) this.#current = undefined;
    if (!this.#own.includes(node)) return;
    if (failure.silent) node.reachable = false;
    this.cluster.avoid(node, failure); // Watches and ID calls need not find out for themselves.
  }

  returnTo(node: Node): void {
    node.reachable = true;
    this.#current = node;
  }

  /** Lower is better. The node that failed last comes late, or one that is cut off but answers could keep the Set. */
  #rank(now: number, node: Node): number {
    const until = Math.max(this.#avoidUntil.get(node) ?? 0, now);
    return until + (node === this.#failedLast ? 60_000 : 0) + (node.reachable ? 0 : 120_000);
  }
}
