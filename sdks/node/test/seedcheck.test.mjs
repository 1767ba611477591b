import assert from "node:assert/strict";
import console from "node:console";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, mockNode } from "./mock.mjs";
import { allocs, callUntil, mockCluster, relay, skewClock } from "./network.mjs";

const checks = (node) => node.requests.filter(({ method }) => method === "HEAD");

const wrongCluster = { name: "RefusedError", kind: "wrong_cluster", message: /with ID new, not old/ };

/** Returns a client that has routes. Its seeds are balancers before a node that is not in the routes. */
async function routed(t, seedCount, options = {}) {
  const skip = skewClock(t);
  const warn = t.mock.method(process, "emitWarning", () => {}).mock;
  const [old, next] = [await mockCluster(t, "old", 2), await mockCluster(t, "new", 1)];
  const [direct, front] = old.nodes;
  old.advertised.pop();
  const seeds = await Promise.all(Array.from({ length: seedCount }, () => relay(t, front)));
  const chat = connect(t, seeds, options).space("chat");
  await callUntil(chat, () => allocs(direct) > 0);
  return { skip, warn, old, next, direct, front, seeds, chat };
}

test("a busy client asks one seed after another, on a new connection and without its token", async (t) => {
  const { skip, front, seeds, chat } = await routed(t, 2, { token: "s3cret" });
  await chat.alloc("a");
  front.requests.length = 0; // The first connection has begun with a HEAD too.
  skip(60_000);
  await sleep(30);
  assert.equal(checks(front).length, 0, "the first check is not due at once, and an idle client sends none");
  const before = seeds.map((seed) => seed.accepted);
  for (const n of [1, 2]) {
    await callUntil(chat, () => checks(front).length === n && seeds.every((seed) => seed.sockets.size === 0));
    for (let i = 0; i < 20; i++) await chat.alloc("a");
    assert.equal(checks(front).length, n);
    skip(5000);
  }
  assert.deepEqual(
    seeds.map((seed, i) => seed.accepted - before[i]),
    [1, 1],
  );
  assert.ok(checks(front).every(({ url, headers }) => url === "/v1/" && !headers.authorization));
});

test("no check starts during congestion, or while another one runs", async (t) => {
  for (const cause of ["congested", "running"]) {
    await t.test(cause, async (t) => {
      const { skip, old, front, chat } = await routed(t, 1);
      old.intercept = ({ method }, response) => {
        if (cause === "congested") response.setHeader("Seqsvr-Congested", "1");
        return method === "HEAD";
      };
      skip(5000);
      if (cause === "running") await callUntil(chat, () => checks(front).length === 1);
      skip(5000);
      for (let i = 0; i < 30; i++) await chat.alloc("a");
      assert.equal(checks(front).length, cause === "running" ? 1 : 0);
    });
  }
});

test("calls and watches fail while most seeds lead to another cluster", async (t) => {
  const { skip, old, next, front, seeds, chat } = await routed(t, 3);
  old.current = 7;
  const watch = chat.watch(["a"]);
  assert.equal((await watch.next()).value.current, 7n);
  [seeds[0].to, seeds[1].to] = [next.nodes[0], next.nodes[0]];
  await assert.rejects(
    callUntil(chat, () => (skip(1000), false)),
    wrongCluster,
  );
  await assert.rejects(watch.next(), wrongCluster);
  assert.equal(allocs(next.nodes[0]), 0);
  seeds[0].to = front;
  while ((await chat.allocMany(["a"]))[0] instanceof Error) await sleep(1, skip(1000));
});

test("a seed in the routes is checked although its old connections still answer", async (t) => {
  const skip = skewClock(t);
  const [old, next] = [await mockCluster(t, "old"), await mockCluster(t, "new")];
  const seed = await relay(t, old.nodes[0]);
  old.advertised = next.advertised = [seed.address];
  const chat = connect(t, [seed]).space("chat");
  await callUntil(chat, () => (skip(1000), checks(old.nodes[0]).length > 0));
  seed.to = next.nodes[0];
  await assert.rejects(
    callUntil(chat, () => (skip(1000), false)),
    wrongCluster,
  );
});

test("a client with a configured ID, or without discovery, checks its seed too", async (t) => {
  const skip = skewClock(t);
  for (const options of [{ clusterId: "old" }, { discovery: false }]) {
    const [old, next] = [await mockCluster(t, "old"), await mockCluster(t, "new")];
    const seed = await relay(t, old.nodes[0]);
    const chat = connect(t, [seed], options).space("chat");
    await callUntil(chat, () => (skip(1000), allocs(old.nodes[0]) >= 30));
    seed.to = next.nodes[0];
    await assert.rejects(
      callUntil(chat, () => (skip(1000), false)),
      wrongCluster,
    );
  }
});

test("a minority of foreign seeds, or a reply without an ID, changes nothing", async (t) => {
  const { skip, warn, next, seeds, chat } = await routed(t, 3);
  const nameless = await mockNode(t, (_, response) => response.writeHead(502).end());
  [seeds[0].to, seeds[1].to] = [next.nodes[0], nameless];
  await callUntil(chat, () => (skip(1000), checks(next.nodes[0]).length >= 30 && warn.callCount() > 0));
  assert.deepEqual([warn.callCount(), allocs(next.nodes[0])], [1, 0]);
  assert.match(warn.calls[0].arguments[0], /HTTP status 502 without a cluster ID/);
});

test("a seed that leads to both clusters has no vote", async (t) => {
  const { skip, warn, next, front, seeds, chat } = await routed(t, 1);
  Object.defineProperty(seeds[0], "to", { get: () => (seeds[0].accepted % 10 ? next.nodes[0] : front) });
  await callUntil(chat, () => (skip(1000), warn.callCount() > 0 || checks(next.nodes[0]).length >= 30));
  assert.deepEqual([warn.callCount(), allocs(next.nodes[0])], [0, 0]);
});

test("a client that can use no discovered address checks its seed too", async (t) => {
  const skip = skewClock(t);
  t.mock.method(console, "error", () => {});
  const [old, next] = [await mockCluster(t, "old"), await mockCluster(t, "new")];
  old.advertised = next.advertised = (await mockCluster(t, "unrelated")).advertised;
  const seed = await relay(t, old.nodes[0]);
  const chat = connect(t, [seed]).space("chat");
  await callUntil(chat, () => old.nodes[0].requests.some(({ url }) => url === "/v1/routes"));
  // Without a cause for another fetch of the routes, only a check opens a new connection.
  old.intercept = (_, response) => response.removeHeader("Seqsvr-Routes");
  seed.to = next.nodes[0];
  await assert.rejects(
    callUntil(chat, () => (skip(1000), false)),
    wrongCluster,
  );
});

test("a client that has learned no cluster ID asks no seed", async (t) => {
  const skip = skewClock(t);
  const node = await mockNode(t, ({ method }) => method === "HEAD");
  await callUntil(connect(t, [node]).space("chat"), () => (skip(1000), allocs(node) >= 30));
  assert.equal(checks(node).length, 0);
});

test("a seed whose checks keep failing causes one warning for each run of failures", async (t) => {
  const { skip, warn, old, front, chat } = await routed(t, 1);
  const failing = new Set([1, 2, 4, 5, 6, 7, 9, 10, 11]);
  const warnedBefore = [];
  old.intercept = ({ method }, response) => {
    if (method !== "HEAD" || response.socket.localPort !== front.port) return false;
    warnedBefore.push(warn.callCount());
    if (failing.has(warnedBefore.length)) response.removeHeader("Seqsvr-Cluster-Id");
    return response.writeHead(403).end();
  };
  await callUntil(chat, () => (skip(5000), warnedBefore.length >= 12));
  assert.deepEqual(warnedBefore.slice(0, 12), [0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 2]);
  assert.match(warn.calls[0].arguments[0], /^3 checks of the seed 127.+ failed in a row.+: HTTP status 403 without/);
});
