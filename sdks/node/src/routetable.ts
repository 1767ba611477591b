// Finds a key's Set and owner in the reply of GET /v1/routes. See sdks/conformance/routes.json for examples.
import { hash } from "node:crypto";

export interface SpaceJson {
  name: string;
  kind: string;
  exact: boolean;
  unhashed: boolean;
  ranges: { from: string; set: string }[];
}

export interface SetJson {
  name: string;
  version: number;
  nodes: string[];
  owners: number[];
}

export interface TableJson {
  map_version: number;
  spaces: SpaceJson[];
  sets: SetJson[];
}

interface Range<R> {
  from: bigint;
  /** The route of each section, or one for all, or none if the range has no Set. */
  routes: R[];
}

const maxDenseUid = 0xffff_ffffn;

/** Returns undefined for a key that is not of the space's kind. */
export function positionOf(space: SpaceJson, key: string): bigint | undefined {
  if (space.kind === "name") return BigInt(`0x${hash("sha256", `${space.name}\0${key}`).slice(0, 16)}`);
  if (!/^\d{1,128}$/.test(key)) return undefined;
  const uid = BigInt(key);
  if (uid <= maxDenseUid) return uid;
  if (uid >> 64n > 0n) return undefined;
  if (space.unhashed) return uid;
  let x = BigInt.asUintN(64, (uid ^ (uid >> 30n)) * 0xbf58476d1ce4e5b9n);
  x = BigInt.asUintN(64, (x ^ (x >> 27n)) * 0x94d049bb133111ebn);
  return ((x ^ (x >> 31n)) & ~1n) | (~uid & 1n) | (maxDenseUid + 1n);
}

export class RouteTable<R> {
  readonly #spaces = new Map<string, { json: SpaceJson; ranges: Range<R>[] }>();

  /** `routeTo` makes the result of lookups. Its owner is "" if any node of the Set will do. */
  constructor(table: TableJson, routeTo: (set: string, owner: string, exact: boolean) => R) {
    const sets = new Map<string, { exact: R[]; ordinary: R[] }>();
    for (const { name, nodes, owners } of table.sets) {
      const anyNode = routeTo(name, "", false);
      const byNode = nodes.map((address) => routeTo(name, address, false));
      const sections = owners.map((owner) => byNode[owner] ?? anyNode);
      const ordinary = new Set(owners).size > 1 ? sections : [sections[0] ?? anyNode];
      sets.set(name, { exact: [routeTo(name, "", true)], ordinary });
    }
    for (const json of table.spaces) {
      const kind = json.exact ? "exact" : "ordinary";
      const ranges = json.ranges.map(({ from, set }) => ({ from: BigInt(from), routes: sets.get(set)?.[kind] ?? [] }));
      this.#spaces.set(json.name, { json, ranges });
    }
  }

  /** Hashes the key only if its space has several routes. */
  lookup(space: string, key: string): R | undefined {
    const found = this.#spaces.get(space);
    if (!found) return undefined;
    const { json, ranges } = found;
    if (ranges.length === 1 && ranges[0]?.routes.length === 1) return ranges[0].routes[0];
    const position = positionOf(json, key);
    if (position === undefined) return undefined;
    const routes = rangeAt(ranges, position)?.routes ?? [];
    return routes.length > 1 ? routes[Number((position >> 8n) % BigInt(routes.length))] : routes[0];
  }
}

function rangeAt<R>(ranges: Range<R>[], position: bigint): Range<R> | undefined {
  let low = 0;
  for (let high = ranges.length; high - low > 1;) {
    const middle = (low + high) >> 1;
    if ((ranges[middle]?.from ?? 0n) <= position) low = middle;
    else high = middle;
  }
  return ranges[low];
}
