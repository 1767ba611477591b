import { once } from "node:events";
import http from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import clock from "../dist/src/clock.js";
import { Client } from "../dist/src/index.js";

export const problem = (status, kind, detail = kind) => ({ status, kind, detail, may_have_allocated: status === 504 });

export function reply(response, body) {
  response.writeHead(body.status ?? 200).end(JSON.stringify(body));
}

/**
 * Starts a node that allocates, and refuses the key "bad". `intercept` sees each request first, and
 * returns a true value if it has dealt with it.
 */
export async function mockNode(t, intercept = () => false) {
  const counters = new Map();
  const requests = [];
  const server = http.createServer(async (incoming, response) => {
    const { method, url, headers } = incoming;
    const request = { method, url, headers, body: JSON.parse((await text(incoming)) || "{}") };
    requests.push(request);
    if (await intercept(request, response, requests.length)) return;
    if (method === "HEAD") return void response.writeHead(404).end();
    const { keys, counts, n } = request.body;
    const results = keys.map((key, i) => {
      if (key === "bad") return { key, error: problem(400, "invalid_argument") };
      const prev = counters.get(key) ?? 0;
      const count = counts?.[i] ?? n;
      counters.set(key, prev + count);
      return { key, first: String(prev + 1), count: String(count), prev: String(prev), replayed: false };
    });
    reply(response, { results });
  });
  const sockets = new Set();
  server.on("connection", (socket) => sockets.add(socket.on("close", () => sockets.delete(socket))));
  server.keepAliveTimeout = 0; // Only the client closes idle connections.
  await once(server.listen(0, "127.0.0.1"), "listening");
  const close = () => server.close().closeAllConnections();
  t.after(close);
  const { port } = server.address();
  return { url: `http://127.0.0.1:${port}`, address: `127.0.0.1:${port}`, port, requests, sockets, close };
}

/** The long default for attempts keeps a slow machine from causing retries. */
export function connect(t, nodes, options = {}) {
  const client = new Client({ urls: nodes.map((node) => node.url), attemptTimeout: 10_000, ...options });
  t.after(() => client.close());
  return client;
}

export async function until(condition) {
  for (let i = 0; !(await condition()); i++) {
    if (i === 5000) throw new Error(`never true: ${condition}`);
    await sleep(2);
  }
}

/** Mocks `setTimeout` for the client too, which otherwise keeps the real one. */
export function mockTimers(t) {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  for (const name of ["setTimeout", "clearTimeout"]) t.mock.method(clock, name, globalThis[name]);
}
