import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Choice } from "../dist/src/choice.js";
import { Cluster } from "../dist/src/cluster.js";
import { Ticket } from "../dist/src/gate.js";
import { Order } from "../dist/src/order.js";
import { Pass } from "../dist/src/pass.js";
import { positionOf, RouteTable } from "../dist/src/routetable.js";
import { SetState } from "../dist/src/setstate.js";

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

test("a call that spans Sets waits whole, and only later writes of its keys wait for it", async () => {
  const states = { a: new SetState(), b: new SetState() };
  const router = { lookup: (_, key) => ({ state: states[key[0]] }) };
  const order = new Order();
  const started = [];
  /** @type {(name: string, keys: string[]) => Pass} */
  const call = (name, keys) => {
    const pass = new Pass(order, 10_000, Infinity, () => started.push(name));
    pass.enter(0, router, "alloc", "conv", keys);
    return pass;
  };
  const gate = states.a.gateOf("alloc");
  const tickets = [1, 2].map(() => new Ticket(512, 0, 0, () => {}));
  for (const ticket of tickets) gate.take(0, ticket);
  call("wide", ["a1", "b1"]);
  const cancelled = call("cancelled", ["b1"]);
  call("later", ["b1"]);
  call("unrelated", ["b2"]);
  cancelled.leave();
  states.a.down = true;
  call("beside a down Set", ["a3", "b3"]);
  assert.deepEqual(started.splice(0), ["unrelated", "beside a down Set"]);
  for (const ticket of tickets) gate.leave(ticket);
  await Promise.resolve();
  assert.deepEqual(started, ["wide", "later"]);
  assert.equal(order.blocks("conv", ["a1", "b1"]), false);
});
