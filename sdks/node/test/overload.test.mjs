import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../dist/src/budget.js";
import { Cluster } from "../dist/src/cluster.js";
import { Dispatcher } from "../dist/src/dispatcher.js";
import { Gate, Ticket } from "../dist/src/gate.js";
import { Client } from "../dist/src/index.js";
import { SetState } from "../dist/src/setstate.js";
import { connect, mockNode, problem, reply } from "./mock.mjs";

/** @type {(gate: Gate, now: number, ticket: Ticket) => boolean} */
const tryTake = (gate, now, ticket) => {
  if (!gate.full) gate.take(now, ticket);
  return ticket.room > 0;
};

/**
 * Offers calls of 100 keys for 20 simulated seconds to a cluster that serves 50 of them a second.
 * @param {(now: number) => number} arrivals the calls that begin in a millisecond
 * @param {{ timeout: number, commit?: number, stall?: [number, number] }} options
 */
function simulate(arrivals, { timeout, commit = 5, stall = [0, 0] }) {
  const gate = new Gate();
  const result = { served: 0, refused: 0, late: 0 };
  const sent = [];
  let now = 0;
  let free = 0;
  const send = (ticket) => {
    free = Math.max(free, now) + 20;
    if (free >= stall[0] && free < stall[1]) free = stall[1];
    sent.push({ ticket, at: now, due: free + commit });
  };
  for (; now < 40_000; now++) {
    while (sent[0]?.due <= now) {
      const { ticket, at } = sent.shift();
      gate.answered(now, { sent: at, keys: 100, congested: false });
      gate.leave(ticket);
      result[now <= ticket.deadline ? "served" : "late"]++;
    }
    for (let i = 0; now < 20_000 && i < arrivals(now); i++) {
      const ticket = new Ticket(100, timeout, now + timeout, () => {});
      if (tryTake(gate, now, ticket)) send(ticket);
      else gate.enqueue(now, ticket);
    }
    for (let ticket = gate.next(now); ticket; ticket = gate.next(now)) {
      if (ticket.room > 0) send(ticket);
      else result.refused++;
    }
  }
  return { result, limit: gate.window.limit };
}

/** @param {number} pause */
const every = (pause) => (now) => Number(now % pause === 0);

test("a surge is served at the capacity, and the rest is refused", () => {
  const { result, limit } = simulate(every(5), { timeout: 1000 });
  assert.ok(result.served >= 950 && result.late <= 10, JSON.stringify(result));
  assert.ok(limit < 1024);
});

test("a burst that fits its deadlines succeeds", () => {
  const { result } = simulate((now) => (now === 0 ? 400 : 0), { timeout: 10_000 });
  assert.deepEqual(result, { served: 400, refused: 0, late: 0 });
});

test("a slow disk is no overload", () => {
  const { result } = simulate(every(40), { timeout: 10_000, commit: 500 });
  assert.deepEqual(result, { served: 500, refused: 0, late: 0 });
});

test("an election refuses no call with the default timeout", () => {
  const { result } = simulate(every(40), { timeout: 10_000, stall: [5000, 6800] });
  assert.deepEqual(result, { served: 500, refused: 0, late: 0 });
});

test("calls that are stuck give up their room, and the one behind them keeps its chance", () => {
  const gate = new Gate();
  const tickets = [1, 2, 3].map(() => new Ticket(5000, 1050, 1050, () => {}));
  assert.deepEqual(
    tickets.map((ticket) => tryTake(gate, 0, ticket)),
    [true, true, false],
  );
  gate.enqueue(0, tickets[2]);
  assert.equal(gate.next(999), undefined);
  assert.equal(gate.next(1000).room, 512);
});

test("the budget covers a failover, and nothing during congestion", () => {
  const budget = new Budget();
  const granted = (now) => Array.from({ length: 50 }).filter(() => budget.spend(now)).length;
  assert.deepEqual([granted(0), granted(1000)], [20, 2]);
  for (let i = 0; i < 35; i++) budget.earn();
  assert.equal(granted(1000), 3);
  budget.freeze(60_000);
  assert.deepEqual([granted(60_999), granted(61_000)], [0, 20]);
});

test("retries and polls leave half of the budget to second attempts", () => {
  const budget = new Budget();
  const tries = Array.from({ length: 50 });
  assert.equal(tries.filter(() => budget.spendSpare(0)).length, 10);
  assert.equal(tries.filter(() => budget.spend(0)).length, 10);
});

test("a report of a down Set is doubted rarely, and only while nothing is served", () => {
  const state = new SetState();
  state.served(0);
  assert.deepEqual(
    [999, 1000, 5999, 6000].map((now) => state.doubtsNode(now)),
    [false, true, false, true],
  );
});

/** @param {(key: string, n: number) => object | false} problemOf the problem of a key in the n-th request */
function failing(problemOf) {
  return ({ body }, response, n) => {
    const results = body.keys.map((key) => ({ key, first: "1", count: "1", prev: "0", error: problemOf(key, n) }));
    reply(response, { results });
    return true;
  };
}

const down = { ...problem(503, "unavailable", "Set s2 is down"), set_down: "s2" };

test("a down Set fails its keys beside healthy ones, and the client keeps its node", async (t) => {
  const intercept = failing((key) => key === "lost" && down);
  const nodes = [await mockNode(t, intercept), await mockNode(t, intercept)];
  const conv = connect(t, nodes).space("conv");
  const [lost, healthy] = await conv.allocMany(["lost", "a"]);
  assert.deepEqual([lost.kind, lost.message, lost.mayHaveAllocated], ["unavailable", "Set s2 is down", false]);
  assert.equal(healthy.first, 1n);
  await conv.alloc("a");
  assert.deepEqual(nodes.map((node) => node.requests.length).sort(), [0, 2]);
});

test("a call waits for a down Set if it has no other keys, or extra patience", async (t) => {
  const node = await mockNode(
    t,
    failing((key, n) => key === "lost" && n % 2 === 1 && down),
  );
  const conv = connect(t, [node]).space("conv");
  assert.equal((await conv.alloc("lost")).first, 1n);
  assert.equal((await conv.allocMany(["lost", "a"], { timeout: 10_001 }))[0].first, 1n);
});

for (const [name, reports, otherKey] of [
  ["one node's report that its own Set is down fails no key", 1, "1000"],
  ["a call within one Set waits although a part of it was served", 2, "2"],
]) {
  test(name, async (t) => {
    let attempts = 0;
    const intercept = failing((key) => key === "1" && ++attempts <= reports && down);
    const options = { urls: (await mockNode(t, intercept)).url, attemptTimeout: 10_000 };
    const dispatcher = new Dispatcher(options);
    const cluster = new Cluster(options);
    const sets = ["s1", "s2"].map((set) => ({ name: set, nodes: ["a"], owners: [0] }));
    const ranges = sets.map((set, i) => ({ from: String(1000 * i), set: set.name }));
    const table = { sets, spaces: [{ name: "uid", kind: "uid", ranges }] };
    dispatcher.router.install(table, cluster, new Map([["a", cluster.current]]));
    const client = new Client(options, dispatcher);
    t.after(() => client.close());
    assert.equal((await client.space("uid").allocMany(["1", otherKey]))[0].first, 1n);
  });
}

test("an overloaded node keeps the client, and gets a call's keys again together", async (t) => {
  const intercept = failing((_, n) => n === 1 && { ...problem(429, "busy"), overloaded: true });
  const nodes = [await mockNode(t, intercept), await mockNode(t, intercept)];
  const results = await connect(t, nodes).space("conv").allocMany(["a", "b"]);
  assert.ok(results.every((result) => result.first === 1n));
  assert.deepEqual(nodes.map((node) => node.requests.length).sort(), [0, 2]);
});

test("calls that wait for room keep their order and options, or end unsent with one error", async (t) => {
  const node = await mockNode(t);
  const conv = connect(t, [node]).space("conv");
  const calls = [1, 2].map(() => conv.allocMany(Array(512).fill("a")));
  const controller = new AbortController();
  const cancelled = conv.allocMany(["a", "b"], { signal: controller.signal, requestId: "m1" });
  const options = { count: 2 };
  const last = conv.alloc("a", options);
  options.count = 9;
  controller.abort();
  const [a, b] = await cancelled;
  assert.equal(a, b);
  assert.deepEqual([a.kind, a.mayHaveAllocated, a.requestId], ["cancelled", false, "m1"]);
  assert.equal((await last).last, 1026n);
  await Promise.all(calls);
});

test("after a refusal, calls like it need a wide margin for a second", () => {
  const gate = new Gate();
  /** @type {(now: number, timeout: number, left: number) => boolean} */
  const admits = (now, timeout, left) => {
    gate.enqueue(now - 10, new Ticket(1, timeout, now + left, () => {}));
    gate.answered(now, { sent: now - 10, keys: 1, congested: false });
    return gate.next(now).room > 0;
  };
  assert.deepEqual([admits(100, 1000, 200), admits(200, 1000, 1), admits(300, 1000, 200)], [true, false, false]);
  assert.deepEqual([admits(400, 10_000, 200), admits(1400, 1000, 200)], [true, true]);
});

test("the delay of calm times does not shrink a congested window", () => {
  const { window } = new Gate();
  for (let i = 1; i <= 30; i++) window.answered(400 * i + 400, { sent: 400 * i, keys: 1, congested: i === 30 }, 1);
  assert.equal(window.limit, 1024);
});

test("a calm window rests at twice its use, and opens for a slow disk but not for congestion", () => {
  const limitAfter = (delay, inFlight, congested) => {
    const { window } = new Gate();
    for (const sent of [0, 100]) window.answered(sent + 5, { sent, keys: 1, congested: false }, 1);
    window.answered(200 + delay, { sent: 200, keys: 1, congested }, inFlight);
    return window.limit;
  };
  assert.deepEqual([limitAfter(5, 1, false), limitAfter(5, 200, false), limitAfter(30, 1, false)], [256, 400, 410]);
  assert.deepEqual([limitAfter(400, 256, false), limitAfter(400, 256, true)], [1024, 128]);
});

test("a congested node is told the first deadline that it can meet", async (t) => {
  const node = await mockNode(t);
  const options = { urls: node.url, attemptTimeout: 10_000 };
  const dispatcher = new Dispatcher(options);
  const client = new Client(options, dispatcher);
  t.after(() => client.close());
  const { state } = dispatcher.router.seeds;
  state.budget.freeze(Infinity);
  t.mock.getter(state.gateOf("alloc"), "usual", () => 2000);
  for (const timeouts of [
    [1900, 4500, 7000],
    [2500, 4500, 12_000],
  ]) {
    await Promise.allSettled(timeouts.map((timeout) => client.space("conv").alloc(timeout, { timeout })));
    const told = node.requests.at(-1).body.timeout_ms;
    assert.ok(told > timeouts[0] && told <= 4500, String(told));
  }
});

test("an overloaded node keeps an unconfirmed commit, and gets more time after the second timeout", async (t) => {
  const problems = [problem(429, "busy"), problem(504, "unknown_result"), problem(504, "unknown_result")];
  const intercept = failing((_, n) => n <= 3 && { ...problems[n - 1], overloaded: true });
  const nodes = [await mockNode(t, intercept), await mockNode(t, intercept)];
  await connect(t, nodes, { attemptTimeout: 7000 }).space("conv").allocMany(["a", "b"]);
  const told = nodes.flatMap((node) => node.requests).map((request) => request.body.timeout_ms);
  assert.deepEqual(told, [4000, 4000, 4000, 5000]);
});

test("a key's timeout has no stack trace, and other errors keep theirs", async (t) => {
  const node = await mockNode(t, () => true);
  const [error] = await connect(t, [node]).space("conv").allocMany(["a"], { timeout: 1 });
  assert.doesNotMatch(error.stack, /\n/);
  assert.match(new Error().stack, /\n/);
});
