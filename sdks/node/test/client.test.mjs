import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { performance } from "node:perf_hooks";
import process from "node:process";
import { test } from "node:test";
import { inspect, promisify } from "node:util";
import { Client, RefusedError, UnavailableError } from "../dist/src/index.js";
import { connect, mockNode, problem, reply, until } from "./mock.mjs";

const answer = (response, body) => (reply(response, body), true);
const firsts = (results) => results.map((result) => result.first ?? result.kind);
const all = (calls) => Promise.all(calls.map((call) => call.catch((error) => error)));

test("concurrent calls share a request, and a bad one fails alone", async (t) => {
  const node = await mockNode(t);
  const conv = connect(t, [{ url: `${node.url}/tools/seq//` }]).space("conv");
  const bad = ["bad", "", "\ud800", 2 ** 53, undefined].map((key) => conv.alloc(key));
  const results = await all([conv.alloc("a", { count: 3 }), conv.alloc("a"), conv.alloc(2n ** 64n - 1n), ...bad]);
  assert.deepEqual(firsts(results), [1n, 4n, 1n, ...bad.map(() => "invalid_argument")]);
  assert.equal(node.requests.length, 1);
  assert.equal(node.requests[0].url, "/tools/seq/v1/alloc?numbers=string");
  assert.deepEqual(node.requests[0].body.keys, ["bad", "a", "a", "18446744073709551615"]);
  assert.match(node.requests[0].body.request_ids[0], /^e55e951d-007a-9\w{3}-[0-7]\w{3}-\w{12}$/);
  await assert.rejects(conv.allocMany("abc"), RefusedError);
  await assert.rejects(conv.alloc("a", { signal: {} }), RefusedError);
  assert.deepEqual(await conv.allocMany([]), []);
});

test("a large call is split below the body limit", async (t) => {
  const node = await mockNode(t);
  const keys = Array.from({ length: 2500 }, (_, i) => "\x01".repeat(120) + i);
  const results = await connect(t, [node]).space("conv").allocMany(keys);
  assert.deepEqual(
    results.map((result) => result.key),
    keys,
  );
  assert.ok(node.requests.every((request) => request.headers["content-length"] < 256 * 1024));
});

test("calls that cannot share a request share a few connections", async (t) => {
  const sockets = new Set();
  const node = await mockNode(t, ({ body }, response) => {
    sockets.add(response.socket);
    return answer(response, { results: [{ key: body.keys[0], before: "0", current: body.to, raised: true }] });
  });
  const conv = connect(t, [node]).space("conv");
  const results = await Promise.all(Array.from({ length: 100 }, (_, i) => conv.advance(`k${i}`, i)));
  assert.ok(results.every((result, i) => result.current === BigInt(i)));
  assert.ok(sockets.size <= 32);
});

test("a key keeps its order and its request ID across busy replies", async (t) => {
  const later = [];
  const node = await mockNode(t, (_, response, n) => {
    if (n > 2) return false;
    later.push(conv.alloc("a"));
    return answer(
      response,
      n === 1 ? problem(429, "busy") : { results: ["a", "b"].map((key) => ({ key, error: problem(429, "busy") })) },
    );
  });
  const conv = connect(t, [node]).space("conv");
  const first = await conv.alloc("a");
  assert.deepEqual(firsts([first, ...(await all(later))]), [1n, 2n, 3n]);
  assert.equal(node.requests[2].body.request_ids[0], node.requests[0].body.request_ids[0]);
});

test("a deadline or a cancellation ends only its own call", async (t) => {
  const { promise: gate, resolve: open } = Promise.withResolvers();
  const node = await mockNode(t, () => gate);
  const conv = connect(t, [node]).space("conv");
  const controller = new AbortController();
  const cancelled = conv.alloc("a", { signal: controller.signal, requestId: "m1" });
  const patient = conv.alloc("a");
  await until(() => node.requests.length === 1);
  await assert.rejects(conv.alloc("a", { timeout: 5 }), { kind: "unavailable", mayHaveAllocated: false });
  controller.abort();
  await assert.rejects(cancelled, { kind: "cancelled", mayHaveAllocated: true, requestId: "m1" });
  await assert.rejects(conv.alloc("a", { signal: controller.signal }), { kind: "cancelled", mayHaveAllocated: false });
  open(false);
  assert.equal((await patient).first, 2n);
  assert.equal((await conv.alloc("a")).first, 3n);
});

test("calls leave dead, silent and broken nodes", async (t) => {
  const broken = await mockNode(t, (_, response) => answer(response, { results: [{ key: "a" }] }));
  const [silent, good, dead] = [await mockNode(t, () => true), await mockNode(t), await mockNode(t)];
  dead.close();
  const conv = connect(t, [dead, silent, broken, good], { attemptTimeout: 100 }).space("conv");
  assert.equal((await conv.alloc("a")).key, "a");
  assert.equal(new Set([silent, broken, good].flatMap((n) => n.requests.map((r) => r.body.request_ids[0]))).size, 1);
});

test("a slow reply from the node that was left does not lengthen the wait for the next one", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const { promise: election, resolve: elect } = Promise.withResolvers();
  const streams = [];
  const intercept = ({ url }, response) => (url.startsWith("/v1/watch") ? streams.push(response) : election);
  const nodes = [await mockNode(t, intercept), await mockNode(t, intercept)];
  const conv = connect(t, nodes, { attemptTimeout: 7000 }).space("conv");

  // During an election, the watch takes the client to the other node. Then the first one answers.
  conv.watch(["a"]);
  const slow = conv.alloc("a");
  await until(() => nodes.some((node) => node.requests.length === 2));
  const next = nodes.find((node) => node.requests.length === 0);
  streams[0].end();
  await until(() => streams.length === 2);
  now += 6000;
  elect(false);
  await slow;

  // A request for two keys gives the node its wait less 3000 ms, and at most 5000 ms.
  await conv.allocMany(["a", "b"]);
  await conv.allocMany(["a", "b"]);
  assert.deepEqual(
    next.requests.slice(1).map((request) => request.body.timeout_ms),
    [4000, 5000],
  );
});

test("an error says whether a number may have been allocated", async (t) => {
  for (const [first, mayHaveAllocated] of [
    [(response) => reply(response, problem(503, "not_ready")), false],
    [(response) => reply(response, problem(504, "unknown_result")), true],
    [(response) => response.writeHead(502).end("<html>"), true],
    [(response) => response.destroy(), true],
  ]) {
    const node = await mockNode(t, (_, response, n) => {
      if (n === 1) first(response);
      else reply(response, problem(401, "unauthorized"));
      return true;
    });
    await assert.rejects(connect(t, [node]).space("conv").alloc("a"), { name: "RefusedError", mayHaveAllocated });
  }
  const dead = await mockNode(t);
  dead.close();
  await assert.rejects(connect(t, [dead], { timeout: 50 }).space("conv").alloc("a"), { mayHaveAllocated: false });
});

test("a client with a cluster ID takes no number from a node that does not confirm it", async (t) => {
  const node = await mockNode(t);
  assert.equal((await connect(t, [node]).space("conv").alloc("a")).first, 1n);
  const refusal = { kind: "unsupported", message: /does not confirm the cluster ID/ };
  await assert.rejects(connect(t, [node], { clusterId: "x" }).space("conv").alloc("a"), refusal);
});

test("the client refuses a new cluster ID whether or not it was given one", async (t) => {
  let id = "before";
  const node = await mockNode(t, ({ headers }, response) => {
    response.setHeader("Seqsvr-Cluster-Id", id);
    return (headers["seqsvr-cluster-id"] ?? id) !== id && answer(response, problem(421, "wrong_cluster"));
  });
  const [free, pinned] = [connect(t, [node]).space("conv"), connect(t, [node], { clusterId: id }).space("conv")];
  assert.deepEqual(firsts([await free.alloc("a"), await pinned.alloc("a")]), [1n, 2n]);
  id = "restored";
  await assert.rejects(pinned.alloc("a"), { kind: "wrong_cluster", mayHaveAllocated: false });
  await assert.rejects(free.alloc("a"), { kind: "wrong_cluster", mayHaveAllocated: false });
});

test("the token is sent, and shown nowhere", async (t) => {
  const node = await mockNode(t, ({ headers }, response) => response.writeHead(401).end(headers.authorization));
  const client = connect(t, [node], { token: " s3cret\n" });
  const error = await client
    .space("conv")
    .alloc("a")
    .catch((error) => error);
  assert.equal(error.kind, "unauthorized");
  assert.deepEqual(
    node.requests.map(({ headers }) => headers.authorization),
    [undefined, "Bearer s3cret"],
  );
  const hidden = (value) => !inspect(value, { depth: null, showHidden: true }).includes("s3cret");
  assert.ok(hidden([client, client.space("conv"), client.space("conv").watch(), error]));
  for (const options of [
    { token: "s3cret\nx" },
    { urls: "http://u:s3cret@a" },
    { urls: "s3cret:7180" },
    { urls: [] },
    { caFile: "/missing" },
  ]) {
    assert.throws(
      () => new Client(options),
      (error) => error instanceof RefusedError && hidden(error),
    );
  }
});

test("a token function may be async, and one that hangs does not hold its key", async (t) => {
  const node = await mockNode(t);
  let calls = 0;
  const token = () => (calls++ === 0 ? new Promise(() => {}) : Promise.resolve("s3cret"));
  await connect(t, [node], { token, attemptTimeout: 200 }).space("conv").alloc("a");
  assert.equal(node.requests[1].headers.authorization, "Bearer s3cret");
  const refusing = connect(t, [node], { token: () => Promise.reject(new Error("sealed")) });
  await assert.rejects(refusing.space("conv").alloc("a"), { kind: "unauthorized", message: /sealed/ });
});

test("the hook runs once per call in the caller's context, and may throw", async (t) => {
  const context = new AsyncLocalStorage();
  const events = [];
  const onCall = ({ operation, keys, attempts, error }) => {
    events.push([context.getStore(), operation, keys, attempts, error?.kind]);
    if (error) throw new Error("expected by the test");
  };
  const conv = connect(t, [await mockNode(t)], { onCall }).space("conv");
  const warning = once(process, "warning");
  await Promise.all([context.run(1, () => conv.alloc("a")), context.run(2, () => conv.allocMany(["b", "bad"]))]);
  assert.deepEqual(events, [
    [1, "alloc", 1, 1, undefined],
    [2, "alloc", 2, 1, "invalid_argument"],
  ]);
  assert.match((await warning)[0].message, /expected by the test/);
});

test("generated request IDs are distinct UUIDs", async (t) => {
  const node = await mockNode(t);
  await connect(t, [node])
    .space("conv")
    .allocMany(Array.from({ length: 1000 }, () => "a"));
  const ids = node.requests.flatMap((request) => request.body.request_ids);
  assert.equal(new Set(ids).size, 1000);
  for (const id of ids) assert.match(id, /^e55e951d-007a-9[0-9a-f]{3}-[0-7][0-9a-f]{3}-[0-9a-f]{12}$/);
});

test("close fails the calls in flight and later ones", async (t) => {
  const node = await mockNode(t, () => true);
  const client = connect(t, [node]);
  const call = client.space("conv").alloc("a");
  await until(() => node.requests.length === 1);
  client.close();
  await assert.rejects(call, { kind: "closed", mayHaveAllocated: true });
  await assert.rejects(client.space("conv").current("a"), UnavailableError);
});

test("a process with an idle client exits", async (t) => {
  const node = await mockNode(t);
  const script = `new (require("seqsvr").Client)().space("conv").alloc("a").then((a) => console.log(a.first))`;
  const options = { cwd: new URL("..", import.meta.url), env: { SEQ_URLS: node.url }, timeout: 30_000 };
  assert.equal((await promisify(execFile)(process.execPath, ["-e", script], options)).stdout, "1n\n");
});

test("calls, retries and timeouts work while a test's fake timers stand still", { timeout: 30_000 }, async (t) => {
  const node = await mockNode(t, ({ body }, response, n) => body.keys[0] === "mute" || (n === 1 && response.destroy()));
  const conv = connect(t, [node]).space("conv");
  t.mock.timers.enable({ apis: ["setTimeout", "setImmediate"] });
  assert.equal((await conv.alloc("a")).first, 1n);
  await assert.rejects(conv.alloc("mute", { timeout: 50 }), { kind: "unavailable" });
});
