// Lets the suite in sdks/conformance drive this package, with one JSON object per line.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { type Allocation, Client, FakeClient, type Gap, type IdKind, SeqsvrError, type Watch } from "../src/index.js";

/** The fields of all commands. */
interface Command {
  id: number;
  op: string;
  client: string;
  space: string;
  watch: string;
  key: string;
  keys: string[];
  last: string;
  to: string;
  kind: IdKind;
  value: string;
  urls?: string[];
  token?: string;
  ca?: string;
  cert?: string;
  cluster_id?: string;
  discovery?: boolean;
  no_hook?: true;
  fake?: true;
  name?: string;
  conversation?: string;
  timeout_ms?: number;
  attempt_timeout_ms?: number;
  cancel_after_ms?: number;
  count?: number;
  request_id?: string;
  if_none?: boolean;
  addr: string;
  callers: number;
  prefix: string;
  warmup_ms: number;
  duration_ms: number;
}

const clients = new Map<string, Client>();
const watches = new Map<string, Watch>();
const hookCalls = new Map<string, number>();

function print(line: object): void {
  console.log(JSON.stringify(line, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value)));
}

function failure(error: unknown) {
  if (!(error instanceof SeqsvrError)) return { error: { kind: "driver", message: String(error) } };
  return { error: { kind: error.kind, message: error.message, may_have_allocated: error.mayHaveAllocated } };
}

function lookUp<T>(map: Map<string, T>, name: string): T {
  const value = map.get(name);
  if (!value) throw new Error(`${name} is not open`);
  return value;
}

const range = ({ from, to }: Gap) => ({ from, to });
const allocation = ({ first, count, prev, replayed, gap }: Allocation) => ({
  first,
  count,
  prev,
  replayed,
  gap: gap ?? null,
});

async function forward(name: string, watch: Watch): Promise<void> {
  try {
    for await (const { key, current, error } of watch)
      print({ watch: name, key, ...(error ? failure(error) : { current }) });
  } catch (error) {
    print({ watch: name, ...failure(error) });
  }
}

/** Runs one loop for each caller, and counts the calls that end after the warm-up. */
async function bench(c: Command, call: (caller: number) => Promise<unknown>) {
  let numbers = 0;
  let running = true;
  const loops = Promise.all(
    Array.from({ length: c.callers }, async (_, caller) => {
      for (; running; numbers++) await call(caller);
    }),
  );
  const wait = (ms: number) => Promise.race([loops, new Promise((resolve) => setTimeout(resolve, ms))]);
  try {
    await wait(c.warmup_ms);
    const start = { numbers, time: performance.now(), cpu: process.cpuUsage() };
    await wait(c.duration_ms);
    const cpu = process.cpuUsage(start.cpu);
    const seconds = (performance.now() - start.time) / 1000;
    return { numbers: numbers - start.numbers, seconds, cpu_seconds: (cpu.user + cpu.system) / 1e6 };
  } finally {
    running = false;
    await loops;
  }
}

async function benchRedis(c: Command) {
  const { Redis } = await import("ioredis");
  const options = c.ca ? { tls: { ca: readFileSync(c.ca) } } : {};
  const connections = Array.from({ length: c.callers }, () => new Redis(c.addr, options));
  try {
    return await bench(c, async (caller) => {
      const replies = await connections[caller]?.pipeline().incr(`${c.prefix}${caller}`).wait(1, 1000).exec();
      for (const [error] of replies ?? []) if (error) throw error;
    });
  } finally {
    for (const connection of connections) connection.disconnect();
  }
}

async function run(c: Command): Promise<unknown> {
  const client = () => lookUp(clients, c.client);
  const space = () => client().space(c.space);
  const signal = c.cancel_after_ms === undefined ? undefined : AbortSignal.timeout(c.cancel_after_ms);
  const options = { timeout: c.timeout_ms, signal };
  const allocOptions = { ...options, count: c.count, requestId: c.request_id };
  switch (c.op) {
    case "open": {
      const count = () => hookCalls.set(c.client, (hookCalls.get(c.client) ?? 0) + 1);
      const onCall = c.no_hook ? undefined : count;
      const tls = { caFile: c.ca, certFile: c.cert, keyFile: c.key };
      const cluster = {
        urls: c.urls,
        token: c.token,
        ...tls,
        clusterId: c.cluster_id,
        discovery: c.discovery,
        timeout: c.timeout_ms,
      };
      clients.set(
        c.client,
        c.fake ? new FakeClient({ onCall }) : new Client({ ...cluster, attemptTimeout: c.attempt_timeout_ms, onCall }),
      );
      return {};
    }
    case "close":
      client().close();
      return {};
    case "calls":
      return hookCalls.get(c.client) ?? 0;
    case "alloc":
      return allocation(await space().alloc(c.key, allocOptions));
    case "alloc_many":
      return (await space().allocMany(c.keys, allocOptions)).map((r) =>
        r instanceof SeqsvrError ? failure(r) : { ok: allocation(r) },
      );
    case "current":
      return space().current(c.key, options);
    case "current_many":
      return (await space().currentMany(c.keys, options)).map((r) =>
        r instanceof SeqsvrError ? failure(r) : { ok: r },
      );
    case "diff": {
      const { current, missing, inGaps, ahead } = await space().diff(c.key, c.last, options);
      return { current, missing, in_gaps: inGaps, ahead };
    }
    case "gaps":
      return (await space().gaps(c.key, options)).map(range);
    case "advance":
      return space().advance(c.key, c.to, { ...options, ifNone: c.if_none });
    case "new_ids":
      return client().newIds(c.kind, { ...options, count: c.count, name: c.name, conversation: c.conversation });
    case "parse_id":
      return client().parseId(c.kind, c.value, options);
    case "watch":
      watches.set(c.watch, space().watch(c.keys));
      void forward(c.watch, lookUp(watches, c.watch));
      return {};
    case "watch_add":
      lookUp(watches, c.watch).add(c.keys);
      return {};
    case "watch_remove":
      lookUp(watches, c.watch).remove(c.keys);
      return {};
    case "watch_close":
      lookUp(watches, c.watch).close();
      return {};
    case "bench": {
      const keys = space();
      return bench(c, (caller) => keys.alloc(`${c.prefix}${caller}`));
    }
    case "bench_redis":
      return benchRedis(c);
    default:
      throw new Error(`unknown operation ${c.op}`);
  }
}

createInterface({ input: process.stdin })
  .on("line", (line) => {
    const command = JSON.parse(line) as Command;
    run(command).then(
      (ok) => print({ id: command.id, ok }),
      (error: unknown) => print({ id: command.id, ...failure(error) }),
    );
  })
  .on("close", () => {
    // The process must then exit by itself.
    for (const client of clients.values()) client.close();
  });
