import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, FakeClient, UnavailableError } from "../dist/src/index.js";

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
  assert.equal((await fake.parseId("session", id)).id, id);
  fake.close();
  assert.equal((await watch.next()).done, true);
});

const refused = { kind: "invalid_argument" };

test("wrong options are refused, and allocate nothing", async () => {
  const fake = new FakeClient();
  const conv = fake.space("conv");
  for (const options of ["m", 5, null, [], new Map(), { request_id: "m" }, { requestID: "m" }]) {
    await assert.rejects(conv.alloc("a", options), refused);
    await assert.rejects(conv.allocMany(["a"], options), refused);
    await assert.rejects(conv.current("a", options), refused);
    await assert.rejects(conv.currentMany(["a"], options), refused);
    await assert.rejects(conv.diff("a", 0, options), refused);
    await assert.rejects(conv.diffMany([["a", 0]], options), refused);
    await assert.rejects(conv.gaps("a", options), refused);
    await assert.rejects(conv.advance("a", 9, options), refused);
    await assert.rejects(fake.newIds("uuid4", options), refused);
    await assert.rejects(fake.parseId("uuid4", "x", options), { message: /option/ });
    assert.throws(() => conv.watch(["a"], options), refused);
    assert.throws(() => new Client(options), refused);
    assert.throws(() => new FakeClient(options), refused);
  }
  assert.equal(await conv.current("a"), 0n);
});

test("the fake loses a reply, and replays the retry", async () => {
  const fake = new FakeClient();
  const conv = fake.space("conv");
  fake.fail(new UnavailableError("unavailable", "lost", { mayHaveAllocated: true }));
  const error = await conv.alloc("a").catch((e) => e);
  assert.ok(error instanceof UnavailableError && error.mayHaveAllocated);
  const { first, replayed } = await conv.alloc("a", { requestId: error.requestId });
  assert.deepEqual([first, replayed], [1n, true]);
});

test("the fake has a cluster's limits", async () => {
  const uid = new FakeClient().space("uid");
  await assert.rejects(uid.alloc(1, { count: 1_000_001 }), refused);
  for (const key of ["alice", -1, 2 ** 32]) await assert.rejects(uid.alloc(key), refused);
  assert.equal((await uid.alloc(2 ** 32 - 1, { count: 1_000_000 })).last, 1_000_000n);
});
