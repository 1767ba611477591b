// What all views share.
import { logIn } from "./account.js";

export const $ = (sel, el = document) => el.querySelector(sel);
export const $$ = (sel, el = document) => [...el.querySelectorAll(sel)];
export const num = n => String(typeof n === "number" ? Math.floor(n) : n).replace(/\B(?=(\d{3})+$)/g, "\u202f");
export const esc = s => String(s).replace(/[&<>"']/g, c => `&#${c.charCodeAt()};`);
export const sleep = ms => new Promise(done => setTimeout(done, ms));
export const sum = (list, f) => list.reduce((total, x) => total + f(x), 0);
export const clock = (t, ms) => new Date(t).toTimeString().slice(0, 8) + (ms ? "." + String(t % 1000).padStart(3, "0") : "");
export const put = (el, text) => { if (el.textContent !== text) el.textContent = text; };
export const fill = (el, html) => { if (el.filled !== html) { el.filled = html; el.innerHTML = html; } };
export const development = document.documentElement.dataset.first === "try";      // whether the cluster is one of seqsvr dev
export const calm = matchMedia("(prefers-reduced-motion: reduce)");

// The cluster as it was when a node answered last: the page shows nothing else.
// refusal is the problem that the node answered with since then, if any. id is that of the cluster that gave the latest answer of any kind.
export const cluster = { status: null, at: 0, stale: false, refusal: null, id: "" };
/**
 * Lists the live spaces, which are those in the Sets' ranges.
 * @returns {string[]}
 */
export const spaces = () => cluster.status?.sets.flatMap(s => s.ranges ?? []).map(range => range.split(":")[0]) ?? [];
/** @param {string} space */
export const isExact = space => cluster.status?.sets.some(s => s.facts.exact_spaces?.includes(space)) ?? false;
// The manual's examples use the exact space chat, where the cluster has it.
export const hasChat = () => isExact("chat");
export const allocs = () => cluster.status?.sets.flatMap(s => s.allocs.map(n => ({ ...n, set: s }))) ?? [];

/**
 * Quotes text as one word for a POSIX shell. Control characters become escapes, because a terminal acts on them when they are pasted.
 * @param {string} text
 * @returns {string}
 */
export function shellWord(text) {
  if (/^[\w@+:,./-]+$/.test(text)) return text;
  const quote = (/** @type {string} */ part) => `'${part.replaceAll("'", "'\\''")}'`;
  const escape = (/** @type {string} */ part) => `$'${[...new TextEncoder().encode(part)].map(b => "\\" + b.toString(8).padStart(3, "0")).join("")}'`;
  return text.split(/(\p{Cc}+)/u).map((part, i) => i % 2 ? escape(part) : quote(part)).join("");
}

/**
 * Quotes a positional argument, and keeps it from being read as a flag.
 * @param {string} text
 * @returns {string}
 */
export const operand = text => (text.startsWith("-") ? "-- " : "") + shellWord(text);

// seqctl asks 127.0.0.1:7100 if nobody says otherwise. Several addresses are given, because the status may be outdated by an outage.
function withServer(line) {
  const nodes = allocs().filter(n => n.state !== "silent"), plain = !nodes.length || !cluster.stale && nodes.some(n => n.addr === "127.0.0.1:7100");
  return plain ? line : line.replace(/^seqctl /, () => `seqctl --server ${shellWord(nodes.slice(0, 3).map(n => n.addr).join(","))} `);
}
export const cmd = line => {
  const full = esc(withServer(line));
  return `<span class="cmd"><code>${full}</code><button type="button" data-copy="${full}">Copy</button></span>`;
};

/**
 * Escapes the characters that are invisible, or that would reorder the text around them. An emoji keeps its joiners.
 * @param {string} key
 */
export const visible = key => key.replace(/(\p{RGI_Emoji})|[\p{C}\p{Zl}\p{Zp}]/gv, (c, emoji) => emoji ?? `\\u{${c.codePointAt(0)?.toString(16)}}`);

/** Reports whether the node answers, but only to a user who logs in. */
export const needsLogin = () => cluster.refusal?.kind === "unauthorized";
/** Says why the page shows nothing current while it needs a login. */
export const loginVerdict = () => cluster.status?.session_user ? "You were logged out" : "Log in to see the cluster";

/**
 * Says why the node asks for a login.
 * @param {number} status
 */
function loginReason(status) {
  if (status !== 401) return "This node has no contact with its stores, and needs a login to show why.";
  return cluster.status?.session_user ? "You were logged out, or your login has expired." : "This cluster needs a login.";
}

// A failure is thrown with the fields of the problem that the node answered.
export async function api(path, body, timeout = 8000) {
  const options = { signal: AbortSignal.timeout(timeout), headers: { "Seqsvr-Console": "1" } };
  if (body) Object.assign(options, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
  const answer = await fetch(path, options), value = await answer.json();
  if (answer.ok) {
    cluster.id = answer.headers.get("Seqsvr-Cluster-Id") || cluster.id;
    return value;
  }
  const problem = Object.assign(new Error(value.detail), value);
  if (answer.status === 401 || answer.status === 503 && answer.headers.has("WWW-Authenticate")) {
    // The dialog can stay open for hours, and the page behind it must not suggest an outage.
    Object.assign(cluster, { refusal: problem, stale: true });
    if (await logIn(loginReason(answer.status))) return api(path, body, timeout);
  }
  throw problem;
}

// crypto.randomUUID is only there on loopback and with TLS.
export function uuid() {
  const b = crypto.getRandomValues(new Uint8Array(16));
  b[6] = b[6] & 15 | 64; b[8] = b[8] & 63 | 128;
  return [...b].map((x, i) => ([4, 6, 8, 10].includes(i) ? "-" : "") + x.toString(16).padStart(2, "0")).join("");
}
