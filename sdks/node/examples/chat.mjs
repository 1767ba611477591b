// A chat on PostgreSQL, whose readers miss no message. sdks/node/README.md shows how to run it.
//
//   chat.mjs send SPACE ROOM...    stores each line "ID TEXT" of its input in the rooms, and prints its numbers
//   chat.mjs load SPACE ROOM       stores all those lines in one room, in order and in batches
//   chat.mjs follow SPACE ROOM...  prints the rooms' messages
//
// Each space needs its own table. Set MSGLOG_SCHEMA to the schema that has its table and functions.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { Client, SeqsvrError } from "seqsvr";

const tickMs = 50;
const roomsPerQuery = 2000; // the functions take at most 5,000
const batchSize = 500;
const gapReadsMs = [5000, 60_000]; // An empty gap is read again so long after its report, for the sake of slow writers.
const [command, spaceName = "", ...rooms] = process.argv.slice(2);
const [firstRoom = ""] = rooms;
if (command === "load" ? rooms.length !== 1 : rooms.length === 0 || (command !== "send" && command !== "follow")) {
  console.error("usage: chat.mjs send|follow SPACE ROOM..., or chat.mjs load SPACE ROOM");
  process.exit(1);
}
const schemaName = process.env.MSGLOG_SCHEMA;
if (!schemaName) {
  console.error(
    `set MSGLOG_SCHEMA to a schema that only ${spaceName} uses; to keep an earlier default table, set it to public`,
  );
  process.exit(1);
}
const schema = pg.escapeIdentifier(schemaName);
const db = new pg.Pool({ allowExitOnIdle: true }); // reads the PG* variables
db.on("connect", (connection) => connection.on("notice", (warning) => console.error(warning.message))); // It names a room that is stuck.
const space = new Client().space(spaceName); // reads the SEQ_* variables

/**
 * Stores a message in each room or inbox. After an exception, call it again with the same ID.
 * @param {string[]} to
 * @param {string} id
 * @param {string} text
 * @returns {Promise<string[]>} the message's number in each
 */
async function send(to, id, text) {
  if (to.length > roomsPerQuery) {
    const first = await send(to.slice(0, roomsPerQuery), id, text);
    return first.concat(await send(to.slice(roomsPerQuery), id, text));
  }
  /** @type {Map<string, bigint>} */
  const numbers = new Map();
  const stored = new Map();
  let unnumbered = to;
  for (let tries = 0; tries < 1000; tries++) {
    for (const result of await space.allocMany(unnumbered, tries === 0 ? { requestId: id } : {})) {
      if (result instanceof SeqsvrError) throw result;
      numbers.set(result.key, result.first);
    }
    const values = [[...numbers.keys()], [...numbers.values()], id, Buffer.from(text)];
    const { rows } = await db.query(`SELECT * FROM ${schema}.msglog_append_many($1, $2, $3, $4)`, values);
    unnumbered = [];
    for (const { room, outcome, stored_seq } of rows) {
      if (outcome === "conflict") throw new Error(`another message has the ID ${id}`);
      if (outcome === "taken") unnumbered.push(room);
      if (outcome === "stored" || outcome === "duplicate") {
        stored.set(room, stored_seq);
        numbers.delete(room);
      }
    }
    if (numbers.size === 0) return to.map((room) => stored.get(room));
    await sleep(tickMs);
  }
  throw new Error(`${numbers.size} rooms are blocked`);
}

/**
 * Stores messages in order. After an exception, call it again with the same messages, in any grouping.
 * @param {string} room
 * @param {{id: string, text: string}[]} messages
 * @returns {Promise<string[]>} their numbers
 */
async function sendBatch(room, messages) {
  const ids = messages.map(({ id }) => id);
  const bodies = messages.map(({ text }) => Buffer.from(text));
  let first = 0n;
  for (let tries = 0; tries < 1000; tries++) {
    // A message's ID must not be the request ID of a range.
    first ||= (await space.alloc(room, { count: ids.length })).first;
    const values = [ids.map(() => room), ids.map((_, i) => first + BigInt(i)), ids, bodies];
    const { rows } = await db.query(`SELECT * FROM ${schema}.msglog_append_batch($1, $2, $3, $4)`, values);
    const outcomes = rows.map((row) => row.outcome);
    if (outcomes.includes("taken")) first = 0n;
    else if (outcomes.includes("wait")) await sleep(tickMs);
    else if (!outcomes.includes("conflict")) return rows.map((row) => row.stored_seq);
    else throw new Error(`another message has the ID ${ids[outcomes.indexOf("conflict")]}`);
  }
  throw new Error(`${room} is blocked`);
}

/**
 * A number that the watch reported, before its message was stored. The pause is in ticks. It is a power of two, so rooms
 * that wait share their queries. mayVoid is set once seqsvr has said that the absent numbers are not all in gaps.
 * @typedef {{room: string, number: bigint, time: number, pause: number, nextRead: number, mayVoid: boolean}} Report
 */

/** The gateway's loop. As devices come and go, change the cursors, and call the watch's add and remove. */
async function follow() {
  const cursors = new Map(rooms.map((room) => [room, 0n]));
  /** @type {Map<string, Report>} */
  const behind = new Map();
  let running = false;

  async function catchUp() {
    running = true;
    for (let tick = 0; behind.size > 0; tick++) {
      await sleep(tickMs);
      const now = performance.now();
      const due = [...behind.values()].filter((report) => tick % report.pause === 0 && report.nextRead <= now);
      while (due.length > 0) await read(due.splice(0, roomsPerQuery));
    }
    running = false;
  }

  /** @param {Report[]} due */
  async function read(due) {
    const began = performance.now();
    const { rows } = await db.query(`SELECT * FROM ${schema}.msglog_follow_many($1, $2, $3, $4)`, [
      due.map((report) => report.room),
      due.map((report) => cursors.get(report.room)),
      due.map((report) => report.number),
      due.map((report) => (report.mayVoid ? began - report.time : null)),
    ]);
    const empty = [];
    for (const { room, next_cursor, waiting, seq, body } of rows) {
      // A real gateway queues it for the device, and drops a device that is too slow.
      if (seq !== null) console.log(room, seq, body?.toString() ?? "");
      const cursor = BigInt(next_cursor);
      const moved = cursor !== cursors.get(room);
      cursors.set(room, cursor);
      const report = behind.get(room);
      if (!report || cursor >= report.number) {
        behind.delete(room);
        continue;
      }
      report.pause = waiting && seq === null ? Math.min(2 * report.pause, 16) : 1;
      if (moved) report.mayVoid = false;
      else if (seq === null && !waiting && report.time <= began) empty.push(report);
    }
    if (empty.length > 0) await askAboutGaps(empty, began);
  }

  /**
   * A lost machine leaves a gap in every idle inbox. It needs no voids until a message follows it.
   * @param {Report[]} empty
   * @param {number} readBegan
   */
  async function askAboutGaps(empty, readBegan) {
    const differences = await space.diffMany(empty.map(({ room }) => [room, cursors.get(room) ?? 0n]));
    for (const [i, report] of empty.entries()) {
      const difference = differences[i];
      const later = gapReadsMs.find((after) => report.time + after > readBegan);
      if (!difference || difference instanceof SeqsvrError || difference.inGaps === null) report.pause = 16;
      else if (difference.inGaps < difference.missing) report.mayVoid = true;
      else if (later) report.nextRead = report.time + later;
      else if (behind.get(report.room) === report) behind.delete(report.room);
    }
  }

  for await (const { key, current, error } of space.watch(rooms)) {
    if (error) {
      console.error(key, error.message); // The other rooms go on.
      continue;
    }
    if (current <= (cursors.get(key) ?? current)) continue;
    behind.set(key, { room: key, number: current, time: performance.now(), pause: 1, nextRead: 0, mayVoid: false });
    if (!running) void catchUp(); // An error ends the process.
  }
}

if (command === "follow") await follow();
const batch = [];
for await (const line of createInterface({ input: process.stdin })) {
  const [id = "", ...words] = line.split(" ");
  if (command === "send") console.log(...(await send(rooms, id, words.join(" "))));
  else batch.push({ id, text: words.join(" ") });
  if (batch.length === batchSize) console.log((await sendBatch(firstRoom, batch.splice(0))).join("\n"));
}
if (batch.length > 0) console.log((await sendBatch(firstRoom, batch)).join("\n"));
