import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { execFile } from "node:child_process";
import { once } from "node:events";
import net from "node:net";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Endpoint } from "../dist/src/endpoint.js";
import { Parser } from "../dist/src/parser.js";
import { Transport } from "../dist/src/transport.js";
import { mockNode, mockTimers, until } from "./mock.mjs";
import { skewClock } from "./network.mjs";

/** Parses a reply in pieces of a size. */
function parse(text, size = Infinity, headOnly = false) {
  const result = { body: Buffer.alloc(0) };
  const body = (bytes) => (result.body = Buffer.concat([result.body, bytes]));
  const parser = new Parser({ head: (head) => (result.head = head), body }, headOnly);
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at += size) result.done = parser.feed(bytes.subarray(at, at + size));
  return { ...result, body: String(result.body) };
}

const ok = "HTTP/1.1 200 OK\r\n";

test("a reply is read whatever its framing and its pieces", () => {
  for (const text of [
    `${ok}content-LENGTH:  5 \r\n\r\nhé!!`,
    `HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nContent-Length: 1\r\n\r\n${ok}Content-Length: 5\r\n\r\nhé!!`,
    `${ok}Content-Length: 1\r\nTransfer-Encoding: Chunked\r\n\r\n3;a=b\r\nhé\r\n02\r\n!!\r\n0\r\nTrailer: x\r\n\r\n`,
  ]) {
    for (const size of [1, 2, 7, Infinity]) {
      const { head, body, done } = parse(text, size);
      assert.deepEqual([head.status, body, done], [200, "hé!!", true]);
    }
  }
  assert.ok(parse("HTTP/1.1 204\r\n\r\n").done);
  assert.ok(parse(`${ok}Content-Length: 9\r\n\r\n`, 3, true).done);
});

test("a malformed or endless head is refused", () => {
  for (const text of [
    "-ERR",
    "HTTP/1.1 101 Switching Protocols\r\n\r\n",
    `${ok}Content-Length: -1\r\n\r\n`,
    `${ok}Content-Length: 1\r\nContent-Length: 2\r\n\r\n`,
    `${ok}Transfer-Encoding: gzip, chunked\r\n\r\n`,
    `${ok}Transfer-Encoding: chunked\r\n\r\nxyz\r\n`,
    `${ok}Transfer-Encoding: chunked\r\n\r\n1\r\nab\r\n`,
    `${ok}A: ${"a".repeat(70_000)}`,
  ]) {
    assert.throws(() => parse(text, 4096), text.slice(0, 80));
  }
});

test("only a well-formed metric of seqsvr is the node's time", () => {
  for (const [fields, time] of [
    [["seqsvr;dur=412.3, queue;dur=0.2, store;dur=411.8"], 412.3],
    [["cdn;dur=1", 'edge;desc="a, seqsvr;dur=7", seqsvr ; desc="x;dur=8" ; dur="12"', "cache;dur=3"], 12],
    [["myseqsvr;dur=5, seqsvr2;dur=6"], 0],
    ...["", ";dur=", ";dur=-1", ";dur=NaN", ";dur=1e999", ";dur=5ms"].map((rest) => [[`seqsvr${rest}, a;dur=1`], 0]),
  ]) {
    assert.equal(
      parse(`${ok}${fields.map((field) => `Server-Timing: ${field}\r\n`).join("")}\r\n`).head.nodeTime,
      time,
    );
  }
});

/** Returns a function that sends a request to a server of raw bytes, and that server's open sockets. */
async function rawServer(t, answer, transport = new Transport({})) {
  const sockets = new Set();
  const server = net.createServer((socket) => {
    sockets.add(socket);
    socket.on("data", () => answer(socket)).on("error", () => {});
    socket.on("close", () => sockets.delete(socket));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => (transport.close(), server.close()));
  const endpoint = new Endpoint(new URL(`http://127.0.0.1:${server.address().port}`));
  const get = async () => {
    const request = { method: "GET", path: "/", body: () => "", timeout: 30_000 };
    return { ...(await transport.send(endpoint, "", request)), connection: request.exchange.connection };
  };
  return { get, sockets, transport, endpoint };
}

const hello = `${ok}Content-Length: 2\r\n\r\nhi`;

test("a connection is used again only if the peer keeps it, and it is in step", async (t) => {
  for (const [text, reused] of [
    [hello, true],
    [`${hello}surplus`, false],
    [hello.replace("\r\n", "\r\nConnection: foo, Close\r\n"), false],
    [hello.replace("\r\n", "\r\nKeep-Alive: timeout=1\r\n"), false],
    [hello.replace("1.1", "1.0"), false],
  ]) {
    const { get } = await rawServer(t, (socket) => socket.write(text));
    const [first, second] = [await get(), await get()];
    assert.deepEqual([first.text, second.text, first.connection === second.connection], ["hi", "hi", reused], text);
  }
});

test("the end of a connection ends only a reply without a length", async (t) => {
  assert.equal((await (await rawServer(t, (socket) => socket.end(`${ok}\r\nhi`))).get()).text, "hi");
  await assert.rejects((await rawServer(t, (socket) => socket.end(hello.slice(0, -1)))).get(), { uncertain: true });
});

test("bytes on an idle connection close it", async (t) => {
  const { get, sockets } = await rawServer(t, (socket) => socket.write(hello));
  await get();
  for (const socket of sockets) socket.write("HTTP/1.1 408 Request Timeout\r\n\r\n");
  await until(() => sockets.size === 0);
});

test("a connection is closed after an idle minute, also in a busy or a thawed client", async (t) => {
  const skip = skewClock(t);
  mockTimers(t);
  const idle = await rawServer(t, (socket) => socket.write(hello));
  const busy = await rawServer(t, (socket) => socket.write(hello), idle.transport);
  const [unused, used] = [(await idle.get()).connection, (await busy.get()).connection];
  for (const closed of [false, true]) {
    skip(31_000);
    t.mock.timers.tick(31_000);
    assert.equal((await busy.get()).connection, used);
    assert.equal(unused.socket.destroyed, closed);
  }
  skip(61_000);
  assert.notEqual((await busy.get()).connection, used);
});

test("calls and watches reach a real node while nock is loaded", async (t) => {
  const node = await mockNode(t, ({ url }, response) => {
    return url.startsWith("/v1/watch") && response.write('data: {"key":"a","current":"5"}\n\n');
  });
  const script = `
    require("nock").default("http://mocked.test").get("/").reply(200);
    const client = new (require("seqsvr").Client)(), conv = client.space("conv");
    conv.alloc("a").then(() => conv.alloc("a")).then(async ({ first }) => {
      console.log(first, (await conv.watch(["a"]).next()).value.current);
      client.close();
    });`;
  const options = { cwd: new URL("..", import.meta.url), env: { SEQ_URLS: node.url }, timeout: 30_000 };
  assert.equal((await promisify(execFile)(process.execPath, ["-e", script], options)).stdout, "2n 5n\n");
});

test("a stream whose head arrives just as its wait ends still times out", { timeout: 30_000 }, async (t) => {
  const timeout = 200;
  const { endpoint, transport } = await rawServer(t, (socket) => {
    socket.write(`${ok}Transfer-Encoding: chunked\r\n\r\n`);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, timeout + 10);
  });
  const request = { method: "GET", path: "/", body: () => "", timeout, stream: () => {} };
  await assert.rejects(transport.send(endpoint, "", request), { message: `no reply within ${timeout} ms` });
});

test("a watch keeps the process alive", async (t) => {
  const node = await mockNode(t, (_, response) => {
    response.flushHeaders();
    return globalThis.setTimeout(() => response.write('data: {"key":"a","current":"5"}\n\n'), 200);
  });
  const script = `const watch = new (require("seqsvr").Client)().space("conv").watch(["a"]);
    watch.next().then(({ value }) => { console.log(value.current); watch.close(); })`;
  const options = { cwd: new URL("..", import.meta.url), env: { SEQ_URLS: node.url }, timeout: 30_000 };
  assert.equal((await promisify(execFile)(process.execPath, ["-e", script], options)).stdout, "5n\n");
});
