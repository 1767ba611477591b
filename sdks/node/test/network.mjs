// Clusters that announce routes, and the networks before them. Everything listens on loopback.
import dgram from "node:dgram";
import { once } from "node:events";
import net from "node:net";
import { performance } from "node:perf_hooks";
import { Worker } from "node:worker_threads";
import { mockNode, problem, reply, until } from "./mock.mjs";

/**
 * Starts the nodes of one Set, which recommends the first. Each has a section of the space `uid`: the uid 256 * i
 * belongs to node i. The routes list `advertised`, and a watch reports `current`.
 */
export async function mockCluster(t, id, size = 1) {
  const cluster = { nodes: [], advertised: [], current: 1, intercept: () => false };
  const serve = (request, response) => {
    const { url, method, headers, body } = request;
    const { advertised } = cluster;
    response.setHeader("Seqsvr-Cluster-Id", id).setHeader("Seqsvr-Routes", `1 s1 1 ${advertised[0]}`);
    const ranges = [{ from: "0", set: "s1" }];
    if (cluster.intercept(request, response)) return true;
    if ((headers["seqsvr-cluster-id"] ?? id) !== id) {
      reply(response, problem(421, "wrong_cluster"));
    } else if (url === "/v1/routes") {
      const spaces = [
        { name: "chat", kind: "name", exact: true, ranges },
        { name: "uid", kind: "uid", ranges },
      ];
      const sets = [{ name: "s1", version: 1, nodes: advertised, owners: advertised.map((_, i) => i) }];
      reply(response, { map_version: 1, spaces, sets });
    } else if (url.startsWith("/v1/watch")) {
      response.write(`data: ${JSON.stringify({ key: body.keys[0], current: String(cluster.current) })}\n\n`);
    } else if (method === "POST") {
      return false;
    } else {
      reply(response, {});
    }
    return true;
  };
  for (let i = 0; i < size; i++) cluster.nodes.push(await mockNode(t, serve));
  cluster.advertised = cluster.nodes.map((node) => node.address);
  return cluster;
}

export const allocs = (node) => node.requests.filter(({ url }) => url.startsWith("/v1/alloc")).length;

/** Makes one call after another until the condition holds. */
export function callUntil(space, condition, key = "0") {
  return until(async () => (await space.alloc(key)) && condition());
}

/** Forwards new connections to the node in `to`, as a load balancer does. `drop` silences the present ones. */
export async function relay(t, to) {
  const sockets = new Set();
  const self = { to, accepted: 0, sockets, drop: () => sockets.forEach((socket) => socket.unpipe()) };
  const server = net.createServer((near) => {
    self.accepted++;
    sockets.add(near);
    const far = net.connect(self.to.port, "127.0.0.1");
    near.pipe(far).pipe(near);
    near.on("error", () => {}).on("close", () => (sockets.delete(near), far.destroy()));
    far.on("error", () => near.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => (server.close(), sockets.forEach((socket) => socket.destroy())));
  self.address = `127.0.0.1:${server.address().port}`;
  self.url = `http://${self.address}`;
  return self;
}

/** Returns a function that moves `performance.now` forward. */
export function skewClock(t) {
  const now = performance.now.bind(performance);
  let skew = 0;
  t.mock.method(performance, "now", () => now() + skew);
  return (milliseconds) => (skew += milliseconds);
}

/** Starts a DNS server that has the given IPv4 addresses. It never answers for a name whose address is null. */
export async function dnsServer(t, records) {
  const socket = dgram.createSocket("udp4");
  const asked = [];
  socket.on("message", (query, { port }) => {
    const labels = [];
    let at = 12;
    for (; query[at] > 0; at += query[at] + 1) labels.push(query.toString("latin1", at + 1, at + 1 + query[at]));
    const name = labels.join(".").toLowerCase();
    asked.push(name);
    const address = records(name);
    if (address === null) return;
    const found = address !== undefined && query[at + 2] === 1;
    const header = [query[0], query[1], 0x81, address ? 0x80 : 0x83, 0, 1, 0, Number(found), 0, 0, 0, 0];
    const answer = found ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, ...address.split(".").map(Number)] : [];
    socket.send(Uint8Array.from([...header, ...query.subarray(12, at + 5), ...answer]), port, "127.0.0.1");
  });
  await once(socket.bind(0, "127.0.0.1"), "listening");
  t.after(() => socket.close());
  return { address: `127.0.0.1:${socket.address().port}`, asked };
}

/** Returns an address where no TCP handshake ends, because the listener's queue is full. */
export async function blackHole(t) {
  const script = `const server = require("net").createServer().listen({ host: "127.0.0.1", port: 0, backlog: 1 }, () => {
    require("worker_threads").parentPort.postMessage(server.address().port);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  })`;
  const worker = new Worker(script, { eval: true });
  const [port] = await once(worker, "message");
  const fillers = [1, 2, 3].map(() => net.connect(port, "127.0.0.1").on("error", () => {}));
  t.after(() => (fillers.forEach((socket) => socket.destroy()), worker.terminate()));
  await once(fillers[0], "connect");
  return `127.0.0.1:${port}`;
}
