// @ts-check
// The busiest keys, spaces and users, and the slow requests. Only operators get them.
import { $, $$, api, clock, cluster, esc, fill, num, put, sleep, visible } from "./lib.js";

/** @typedef {{space?: string, key?: string, user?: string, users?: string[], per_second: number, refused_per_second: number}} Row */
/** @typedef {{ended: string, node: string, operation?: string, space?: string, keys?: number, user?: string, result?: string, total_ms: number, cause: string, causes_ms: Record<string, number>}} Slow */
/** @typedef {{keys: Row[], spaces: Row[], users: Row[], slow: Slow[], slow_omitted: number, no_slow_log: string[], lost: string[], missing: {node: string}[]}} Report */
/**
 * @template [T=Row]
 * @typedef {[title: string, html: (row: T) => string, style?: string]} Column
 */

const refreshMS = 2500;
const usersShown = 3;
let loading = false, failure = "";
/** @type {Report | undefined} */
let report;

/** @param {number} rate */
const perSecond = rate => rate >= 10 ? num(Math.round(rate)) : String(Number(rate.toPrecision(2)));

/** @param {Row} row */
const keyLink = ({ space = "", key = "" }) => `<a href="#key/${esc(encodeURIComponent(space))}/${esc(encodeURIComponent(key))}"><bdi>${esc(visible(key))}</bdi></a>`;

/** @param {Row} row */
const usersOf = ({ users = [] }) => esc(users.slice(0, usersShown).join(", ")) + (users.length > usersShown ? ` and ${users.length - usersShown} more` : "");

/** @type {Column} */
const space = ["Space", row => esc(row.space)];
/** @type {Column[]} */
const rates = [
  ["Per second", row => perSecond(row.per_second), "r"],
  ["Refused", row => row.refused_per_second ? `<b>${perSecond(row.refused_per_second)}</b>` : "0", "r"],
];

/** @param {number} ms */
const duration = ms => `${num(Math.round(ms))} ms`;

/** @param {Slow} row */
const requestOf = ({ operation, keys = 0, space, user, result }) => !operation ? ""
  : esc(`${operation}${space ? ` of ${num(keys)} ${keys === 1 ? "key" : "keys"} in ${space}` : ""}, by ${user}`) + (result === "ok" ? "" : `: <b>${esc(result)}</b>`);

/** @type {Column<Slow>[]} */
const slowColumns = [
  ["Request", requestOf],
  ["Ended", row => clock(Date.parse(row.ended), false)],
  ["Node", row => esc(row.node)],
  ["Main cause", row => row.operation ? `${esc(row.cause)}, ${duration(row.causes_ms[row.cause])}` : "the process was paused"],
  ["Took", row => duration(row.total_ms), "r"],
];

/**
 * @template T
 * @param {string} name
 * @param {T[]} rows
 * @param {Column<T>[]} columns
 */
function table(name, rows, columns, label = `Busiest ${name}`) {
  if (!rows.length) return "";
  const head = columns.map(([title, , style = ""]) => `<th scope="col" class="small ${style}">${title}</th>`).join("");
  const body = rows.map(row => `<tr>${columns.map(([, html, style = ""]) => `<td class="${style}">${html(row)}</td>`).join("")}</tr>`).join("");
  return `<table data-top="${name}" aria-label="${label}"><thead><tr>${head}</tr></thead><tbody>${body}</tbody></table>`;
}

function note() {
  if (failure) return failure;
  if (cluster.stale) return "The lists could not be updated.";
  if (report?.missing.length) return `No data from ${report.missing.map(m => m.node).join(", ")}.`;
  return report?.users.length === 0 ? "No requests in the last 10 seconds." : "";
}

function slowNote() {
  if (!report) return "";
  if (report.lost.length) return `The list lacks the entries of lost nodes: ${report.lost.join(", ")}.`;
  if (report.no_slow_log.length) return `No slow log is kept by ${report.no_slow_log.join(", ")}, because slow_threshold is 0 .`;
  if (!report.slow.length) return report.missing.length ? "" : "No slow requests or pauses in the last hour.";
  return report.slow_omitted ? `Since they started, the nodes have omitted ${num(report.slow_omitted)} more in favour of slower ones.` : "";
}

/** Draws the last known lists. */
export function paint() {
  put($("#top-note"), note());
  const focused = document.activeElement?.closest("#busiest a")?.getAttribute("href");
  fill($("#busiest"), !report ? "" : table("keys", report.keys, [["Key", keyLink], space, ["Users", usersOf], ...rates])
    + table("spaces", report.spaces, [space, ["Users", usersOf], ...rates])
    + table("users", report.users, [["User", row => esc(row.user)], ...rates]));
  // An update replaces the links. If the focused key has left the list, the keyboard continues at the first one.
  const links = $$("#busiest a");
  if (focused) (links.find(a => a.getAttribute("href") === focused) ?? links[0])?.focus({ preventScroll: true });
  put($("#slow-note"), slowNote());
  fill($("#slow"), table("slow", report?.slow ?? [], slowColumns, "Slow requests"));
}

/** Loads the lists, at most once per refreshMS. */
export async function refresh() {
  if (loading) return;
  loading = true;
  try {
    report = await api("v1/top");
    failure = "";
  } catch (e) {
    const problem = /** @type {Error & {kind?: string}} */ (e);
    report = undefined;
    failure = problem.kind ? `Not available: ${problem.message}.` : "The lists could not be updated.";
  }
  paint();
  await sleep(refreshMS);
  loading = false;
}
