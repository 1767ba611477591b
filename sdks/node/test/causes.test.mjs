import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";
import tls from "node:tls";
import { Endpoint } from "../dist/src/endpoint.js";
import { Transport } from "../dist/src/transport.js";
import { connect, mockNode } from "./mock.mjs";

async function attempt(t, scheme, server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const transport = new Transport({});
  t.after(() => server.close());
  t.after(() => transport.close());
  return transport.send(new Endpoint(new URL(`${scheme}://127.0.0.1:${server.address().port}`)), "", {
    method: "GET",
    path: "/",
    body: () => "",
    timeout: 30_000,
  });
}

test("status 400 without a seqsvr error suggests https", async (t) => {
  const node = await mockNode(t, (_, response) => Boolean(response.writeHead(400).end("not TLS")));
  await assert.rejects(connect(t, [node]).space("conv").alloc("a"), { kind: "unexpected_reply", message: /https:/ });
});

test("a missing HTTP reply suggests the port", async (t) => {
  for (const reply of ["", "-ERR unknown command\r\n"]) {
    const server = net.createServer((socket) => socket.on("error", () => {}).once("data", () => socket.end(reply)));
    await assert.rejects(attempt(t, "http", server), { message: /HTTP port/ });
  }
});

test("an untrusted certificate names the CA option", async (t) => {
  const command = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -keyout -";
  const pem = execFileSync("openssl", command.split(" "), { stdio: "pipe" });
  await assert.rejects(attempt(t, "https", tls.createServer({ key: pem, cert: pem })), { message: /caFile or SEQ_CA/ });
});
