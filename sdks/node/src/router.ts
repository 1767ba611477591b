import { Choice } from "./choice.js";
import type { Cluster, Node } from "./cluster.js";
import { RouteTable, type TableJson } from "./routetable.js";
import { SetState } from "./setstate.js";

/** Where keys are sent. Keys can share a request if the names of their routes are equal. */
export interface Route {
  readonly name: string;
  readonly set: string;
  readonly state: SetState;
  /** Whether the route table says that the space is exact. */
  readonly exact: boolean;
  /** Undefined for keys that go to the seeds. */
  readonly choice?: Choice | undefined;
  readonly owner?: Node | undefined;
}

/** Holds the route table, and the state of each Set. */
export class Router {
  /** The route of ID calls, and of keys that are not in the table. */
  readonly seeds: Route = { name: "", set: "", state: new SetState(), exact: false };
  /** Grows whenever earlier lookups become stale. */
  generation = 0;
  #table: RouteTable<Route> | undefined;
  #sets = new Map<string, { state: SetState; choice: Choice }>();

  lookup(space: string, key: string): Route {
    return this.#table?.lookup(space, key) ?? this.seeds;
  }

  stateOf(set: string): SetState {
    return (this.#sets.get(set) ?? this.seeds).state;
  }

  install(table: TableJson, cluster: Cluster, nodes: Map<string, Node>, recommended = ""): void {
    const known = this.#sets;
    this.#sets = new Map();
    for (const { name, nodes: addresses } of table.sets) {
      // What the client has learned through the seeds holds for a cluster's only Set.
      const state = table.sets.length === 1 ? this.seeds.state : new SetState();
      const first = addresses.includes(recommended) ? nodes.get(recommended) : undefined;
      const set = known.get(name) ?? { state, choice: new Choice(cluster, first) };
      set.choice.setNodes(addresses.flatMap((address) => nodes.get(address) ?? []));
      this.#sets.set(name, set);
    }
    this.#table = new RouteTable(table, (set, owner, exact) => {
      const { state, choice } = this.#sets.get(set) ?? this.seeds;
      return { name: `${set} ${owner} `, set, state, exact, choice, owner: nodes.get(owner) };
    });
    this.generation++;
  }
}
