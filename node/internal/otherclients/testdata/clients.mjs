// Increments counters in each mode of ioredis and node-redis, as redis_test.go describes.
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, Redis } from "ioredis";
import { createClient, createSentinel } from "redis";

const [host, port] = process.argv[2].split(":"), node = { host, port: Number(port) }, password = process.env.SEQ_TOKEN;

/**
 * @param {string} name
 * @param {{incr(key: string): Promise<unknown>, on(event: "error", report: (error: unknown) => void): unknown}} client
 * @param {() => Promise<unknown>} [connect]
 */
async function count(name, client, connect) {
  const report = (/** @type {unknown} */ error) => console.error(name, String(error));
  client.on("error", report);
  await connect?.();
  for (let i = 0; ; i++) {
    const key = `room:${i % 6}`;
    await client.incr(key).then(n => console.log(name, key, String(n)), report);
    await sleep(50);
  }
}

const io = { password, socketTimeout: 2000 };
count("ioredis/plain", new Redis({ ...node, ...io }));
count("ioredis/sentinel", new Redis({ sentinels: [node], name: "chat", sentinelPassword: password, sentinelCommandTimeout: 2000, ...io }));
count("ioredis/cluster", new Cluster([node], { redisOptions: io }));

const options = { password, pingInterval: 500, socket: { socketTimeout: 2000, reconnectStrategy: () => 200 } };
const plain = createClient({ ...options, socket: { ...node, ...options.socket } });
count("node-redis/plain", plain, () => plain.connect());
const sentinel = createSentinel({ name: "chat", sentinelRootNodes: [node], nodeClientOptions: options, sentinelClientOptions: options });
count("node-redis/sentinel", sentinel, () => sentinel.connect());
