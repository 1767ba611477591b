import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeClient, UnavailableError } from "../dist/src/index.js";

test("the fake replays request IDs", async () => {
  const conv = new FakeClient().space("conv");
  const requestId = "5E951D00-7A3C-4B6E-9F12-C84D0B7E2A65";
  const first = await conv.alloc("a", { count: 2, requestId });
  assert.deepEqual(first, { key: "a", first: 1n, last: 2n, count: 2, prev: 0n, replayed: false });
  const again = await conv.alloc("a", { count: 2, requestId: requestId.replaceAll("-", "").toLowerCase() });
  assert.deepEqual(again, { ...first, replayed: true });
  await assert.rejects(conv.alloc("a", { requestId }), { kind: "invalid_argument" });
});

test("the fake declares gaps", async () => {
  const fake = new FakeClient();
  const conv = fake.space("conv");
  await conv.alloc("a");
  fake.skip("conv", "a", 4);
  assert.deepEqual((await conv.alloc("a")).gap, { from: 2n, to: 5n });
  assert.equal((await conv.alloc("a")).gap, undefined);
  const { missing, inGaps } = await conv.diff("a", 3);
  assert.deepEqual([missing, inGaps], [4n, 2n]);
  assert.equal((await conv.advance("a", 50, { ifNone: true })).raised, false);
  assert.equal((await conv.advance("b", 50, { ifNone: true })).current, 50n);
  assert.deepEqual(await conv.gaps("b"), []);
  await conv.advance("b", 2n ** 63n - 1n);
  await assert.rejects(conv.alloc("b"), { kind: "exhausted" });
});

test("the fake fails on request, feeds watches and generates IDs", async () => {
  const fake = new FakeClient();
  const conv = fake.space("conv");
  const watch = conv.watch(["a"]);
  assert.deepEqual((await watch.next()).value, { key: "a", current: 0n });
  const error = new UnavailableError("unavailable", "down");
  fake.fail(error, 2);
  await assert.rejects(conv.alloc("a"), error);
  assert.deepEqual(await conv.allocMany(["a"]), [error]);
  await conv.allocMany(["a", "a"]);
  assert.deepEqual((await watch.next()).value, { key: "a", current: 2n });
  assert.deepEqual(await fake.newIds("segment", { count: 2, above: 10 }), ["11", "12"]);
  const [id] = await fake.newIds("session");
  assert.match(id, /^\w{4}(-\w{4}){3}$/);
  assert.deepEqual(await fake.parseId("session", id), { kind: "session", id });
  fake.close();
  assert.equal((await watch.next()).done, true);
});
