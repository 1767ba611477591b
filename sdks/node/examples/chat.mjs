// A chat room on PostgreSQL, whose readers miss no message. docs/use/message-log-sql.md shows how to run it.
//
//   chat.mjs send SPACE ROOM    stores each line "ID TEXT" of its input, and prints its number
//   chat.mjs follow SPACE ROOM  prints the room's messages
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { Client } from "seqsvr";

const pause = 50;
const [command, spaceName = "", room = ""] = process.argv.slice(2);
if (!room || (command !== "send" && command !== "follow")) {
  console.error("usage: chat.mjs send|follow SPACE ROOM");
  process.exit(1);
}
const db = new pg.Pool({ allowExitOnIdle: true }); // reads the PG* variables
const space = new Client().space(spaceName); // reads the SEQ_* variables

/**
 * After an exception, call it again with the same ID.
 * @param {string} id
 * @param {string} text
 * @returns {Promise<string>} the message's number
 */
async function send(id, text) {
  let { first } = await space.alloc(room, { requestId: id });
  for (let tries = 0; tries < 1000; tries++) {
    const values = [room, first, id, Buffer.from(text)];
    const [{ outcome, stored_seq }] = (await db.query("SELECT * FROM msglog_append($1, $2, $3, $4)", values)).rows;
    if (outcome === "stored" || outcome === "duplicate") return stored_seq;
    if (outcome === "conflict") throw new Error(`another message has the ID ${id}`);
    if (outcome === "taken") ({ first } = await space.alloc(room));
    await sleep(pause);
  }
  throw new Error(`${room} is blocked`);
}

async function follow() {
  let cursor = 0n;
  for await (const { current, error } of space.watch([room])) {
    if (error) throw error;
    // A number is reported before its message is stored.
    for (const reported = performance.now(); cursor < current;) {
      const values = [room, cursor, current, performance.now() - reported];
      const { rows } = await db.query("SELECT * FROM msglog_follow($1, $2, $3, $4)", values);
      for (const { seq, body } of rows) {
        if (seq === null) await sleep(pause);
        else console.log(seq, body?.toString() ?? "");
      }
      cursor = BigInt(rows[0].next_cursor);
    }
  }
}

if (command === "follow") await follow();
for await (const line of createInterface({ input: process.stdin })) {
  const [id = "", ...words] = line.split(" ");
  console.log(await send(id, words.join(" ")));
}
