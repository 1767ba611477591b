import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Choice } from "../dist/src/choice.js";
import { Cluster } from "../dist/src/cluster.js";
import { positionOf, RouteTable } from "../dist/src/routetable.js";

test("lookups match the shared vectors", () => {
  const { table, keys } = JSON.parse(readFileSync(`${import.meta.dirname}/../../conformance/routes.json`, "utf8"));
  const routes = new RouteTable(table, (set, owner) => ({ set, owner }));
  for (const want of keys) {
    const { space, key } = want;
    const json = table.spaces.find(({ name }) => name === space);
    const position = String(positionOf(json, key) ?? "");
    assert.deepEqual({ space, key, position, set: "", owner: "", ...routes.lookup(space, key) }, want);
  }
});

test("a seed is asked before all stale addresses of a Set have failed", () => {
  const cluster = new Cluster({ urls: "http://127.0.0.1:1" });
  const stale = [...cluster.discover(["127.0.0.1:2", "127.0.0.1:3", "127.0.0.1:4"]).values()];
  for (const node of stale) node.reachable = true;
  const choice = new Choice(cluster);
  choice.setNodes(stale);
  for (const now of [0, 2000]) {
    assert.equal(choice.pick(now, false).seed, false);
    choice.avoid(now, choice.pick(now, false), { silent: true });
  }
  assert.equal(choice.pick(4000, false).seed, true);
});

test("a route says whether its space is exact", () => {
  const spaces = [true, false].map((exact) => ({ name: `${exact}`, exact, ranges: [{ from: "0", set: "s1" }] }));
  const routes = new RouteTable({ spaces, sets: [{ name: "s1", nodes: [], owners: [] }] }, (_, __, exact) => exact);
  assert.deepEqual([routes.lookup("true", "a"), routes.lookup("false", "a")], [true, false]);
});
