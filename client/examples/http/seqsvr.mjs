// A seqsvr client for Node.js 18 or later, with no dependencies. Copy it into your application.
//
//   node seqsvr.mjs alloc CONVERSATION   # prints a number for each message ID on standard input
//   node seqsvr.mjs watch CONVERSATION   # prints the latest number as it changes
import { readFileSync, realpathSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const silenceMs = 7000; // a node answers within 5 s, and a watch has a heartbeat every second
const budgetMs = 30000; // of retries for one number

/** The request is wrong or not allowed, so a retry cannot help. */
export class RefusedError extends Error {}

/** Calls one node until it fails, and then the next. Numbers are BigInts, because they can exceed 2^53. */
export class Seqsvr {
  #urls;
  #options;
  #current = 0;

  /**
   * @param {string[]} urls
   * @param {{token?: string, caFile?: string}} [credentials]
   */
  constructor(urls, { token = "", caFile } = {}) {
    this.#urls = urls;
    this.#options = {
      headers: { "Content-Type": "application/json", ...(token.trim() ? { Authorization: `Bearer ${token.trim()}` } : {}) },
      ca: caFile ? readFileSync(caFile) : undefined,
      timeout: silenceMs,
    };
  }

  /**
   * Returns the message's number. After any error but RefusedError, call again with the same ID.
   * @param {string} conversation
   * @param {string} messageId
   * @returns {Promise<bigint>}
   */
  async alloc(conversation, messageId) {
    if (!messageId) throw new RefusedError("a retry is safe only with a message ID");
    const body = JSON.stringify({ space: "conv", key: conversation, request_id: messageId });
    for (const deadline = performance.now() + budgetMs; ;) {
      const node = this.#current;
      try {
        return BigInt(JSON.parse(await text(await this.#open(node, "/v1/alloc?numbers=string", body))).first);
      } catch (error) {
        if (error instanceof RefusedError || performance.now() > deadline) throw error;
      }
      await this.#failOver(node);
    }
  }

  /**
   * Yields the latest number, and then each higher one. It reconnects forever.
   * @param {string} conversation
   * @returns {AsyncGenerator<bigint>}
   */
  async *watch(conversation) {
    const path = `/v1/watch?${new URLSearchParams({ space: "conv", key: conversation, numbers: "string" })}`;
    for (let latest = -1n; ;) {
      const node = this.#current;
      try {
        let rest = "";
        for await (const chunk of (await this.#open(node, path)).setEncoding("utf8")) {
          const lines = (rest + chunk).split("\n");
          rest = lines.pop() ?? "";
          for (const line of lines.filter(line => line.startsWith("data:"))) {
            const current = BigInt(JSON.parse(line.slice(5)).current ?? -1);
            if (current > latest) yield latest = current;
          }
        }
      } catch (error) {
        if (error instanceof RefusedError) throw error;
        console.error(`watch of ${this.#urls[node]}: ${error}`);
      }
      await this.#failOver(node);
    }
  }

  /**
   * @param {number} node
   * @param {string} path
   * @param {string} [body]
   * @returns {Promise<http.IncomingMessage>}
   */
  async #open(node, path, body) {
    const url = this.#urls[node] + path;
    /** @type {http.IncomingMessage} */
    const response = await new Promise((resolve, reject) => {
      const request = (url.startsWith("https:") ? https : http).request(url, { ...this.#options, method: body ? "POST" : "GET" }, resolve);
      request.on("error", reject).on("timeout", () => request.destroy(new Error("the node is silent"))).end(body);
    });
    const status = response.statusCode ?? 0;
    if (status === 200) return response;
    const retry = status >= 500 || status === 408 || status === 429;
    throw new (retry ? Error : RefusedError)(await text(response));
  }

  /** @param {number} node */
  async #failOver(node) {
    this.#current = (node + 1) % this.#urls.length;
    await sleep(100 + 300 * Math.random());
  }
}

if (process.argv[1] && realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  const { SEQ_URLS = "http://localhost:7180", SEQ_TOKEN, SEQ_CA } = process.env;
  const seqsvr = new Seqsvr(SEQ_URLS.split(","), { token: SEQ_TOKEN, caFile: SEQ_CA });
  const [command, name] = process.argv.slice(2);
  if (command === "watch") {
    for await (const number of seqsvr.watch(name)) console.log(String(number));
  } else {
    for await (const id of createInterface({ input: process.stdin })) console.log(String(await seqsvr.alloc(name, id)));
  }
}
