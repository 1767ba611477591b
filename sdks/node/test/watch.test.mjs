import assert from "node:assert/strict";
import { once } from "node:events";
import process from "node:process";
import { test } from "node:test";
import { connect, mockNode, problem, reply, until } from "./mock.mjs";

const event = (key, current) => `data: ${JSON.stringify({ key, current: String(current) })}\n\n`;
const failed = (key, error) => `event: problem\ndata: ${JSON.stringify({ key, error })}\n\n`;
const next = async (watch) => (await watch.next()).value;

test("a watch reconnects after silence and after the end, and never goes back", async (t) => {
  const node = await mockNode(t, (_, response, n) => {
    if (n === 1) response.write(event("a", 5));
    else if (n === 2) response.end(event("a", 4));
    else response.write(event("a", 5) + event("a", 2n ** 63n - 1n));
    return true;
  });
  const watch = connect(t, [node], { attemptTimeout: 300 }).space("conv").watch(["a"]);
  const seen = [];
  for await (const { current } of watch) {
    seen.push(current);
    if (current > 5n) break;
  }
  assert.deepEqual(
    seen.filter((n) => n !== 5n),
    [2n ** 63n - 1n],
  );
  assert.ok(seen.length <= 2);
});

test("keys can change, a bad one is dropped, and close ends an idle watch", async (t) => {
  let open = 0;
  const node = await mockNode(t, ({ body }, response) => {
    open++;
    response.on("close", () => open--);
    response.write(
      body.keys.map((key) => (key === "bad" ? failed(key, problem(400, "invalid_argument")) : event(key, 0))).join(""),
    );
    return true;
  });
  const watch = connect(t, [node]).space("conv").watch(["a", "bad"]);
  assert.deepEqual(await next(watch), { key: "a", current: 0n });
  assert.equal((await next(watch)).error.kind, "invalid_argument");
  watch.add(["b"]);
  watch.remove(["a"]);
  assert.deepEqual(await next(watch), { key: "b", current: 0n });
  assert.deepEqual(node.requests.at(-1).body.keys, ["b"]);
  const idle = watch.next();
  watch.close();
  assert.equal((await idle).done, true);
  await until(() => open === 0);
});

test("keys above the body limit take several streams", async (t) => {
  const node = await mockNode(
    t,
    ({ body }, response) => (response.write(body.keys.map((key) => event(key, 1)).join("")), true),
  );
  const keys = new Set(Array.from({ length: 3000 }, (_, i) => "k".repeat(100) + i));
  for await (const { key } of connect(t, [node]).space("conv").watch(keys)) {
    assert.ok(keys.delete(key));
    if (keys.size === 0) break;
  }
  assert.equal(node.requests.length, 2);
});

test("a watch that keeps failing gives a warning", async (t) => {
  const node = await mockNode(t, (_, response) => (reply(response, problem(503, "not_ready")), true));
  connect(t, [node]).space("conv").watch(["a"]);
  assert.match((await once(process, "warning"))[0].message, /still retrying.*not_ready/);
});

test("a refusal ends the watch with its error", async (t) => {
  const node = await mockNode(t, (_, response) => (reply(response, problem(401, "unauthorized")), true));
  await assert.rejects(connect(t, [node]).space("conv").watch(["a"]).next(), { kind: "unauthorized" });
});

test("a dropped space ends its calls and its watched keys with the node's reason, and without a retry", async (t) => {
  const dropped = problem(400, "invalid_argument", 'space "conv" was dropped');
  const error = { name: "RefusedError", kind: dropped.kind, message: dropped.detail, mayHaveAllocated: false };
  let stream;
  const node = await mockNode(t, (_, response, n) => {
    if (n === 1) (stream = response).write(event("a", 1));
    else reply(response, dropped);
    return true;
  });
  const conv = connect(t, [node]).space("conv");
  const watch = conv.watch(["a"]);
  await watch.next();
  stream.end(failed("a", dropped));
  await assert.rejects(Promise.reject((await next(watch)).error), error);
  await assert.rejects(conv.alloc("a"), error);
  await assert.rejects(conv.watch(["a"]).next(), error);
  assert.equal(node.requests.length, 3);
});
