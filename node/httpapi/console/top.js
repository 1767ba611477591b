// @ts-check
// The busiest keys, spaces and users. Only operators get them.
import { $, api, cluster, esc, fill, num, put, sleep } from "./lib.js";

/** @typedef {{space?: string, key?: string, user?: string, users?: string[], per_second: number, refused_per_second: number}} Row */
/** @typedef {{keys: Row[], spaces: Row[], users: Row[], missing: {node: string}[]}} Report */
/** @typedef {[title: string, html: (row: Row) => string, style?: string]} Column */

const refreshMS = 2500;
const usersShown = 3;
let loading = false, failure = "";
/** @type {Report | undefined} */
let report;

/** @param {number} rate */
const perSecond = rate => rate >= 10 ? num(Math.round(rate)) : String(Number(rate.toPrecision(2)));

/**
 * Escapes the characters that are invisible, or that would reorder the text around them.
 * @param {string} key
 */
const visible = key => key.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, c => `\\u{${c.codePointAt(0)?.toString(16)}}`);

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

/**
 * @param {string} name
 * @param {Row[]} rows
 * @param {Column[]} columns
 */
function table(name, rows, columns) {
  if (!rows.length) return "";
  const head = columns.map(([title, , style = ""]) => `<th scope="col" class="small ${style}">${title}</th>`).join("");
  const body = rows.map(row => `<tr>${columns.map(([, html, style = ""]) => `<td class="${style}">${html(row)}</td>`).join("")}</tr>`).join("");
  return `<table data-top="${name}" aria-label="Busiest ${name}"><thead><tr>${head}</tr></thead><tbody>${body}</tbody></table>`;
}

function note() {
  if (failure) return failure;
  if (cluster.stale) return "The lists could not be updated.";
  if (report?.missing.length) return `No data from ${report.missing.map(m => m.node).join(", ")}.`;
  return report?.users.length === 0 ? "No requests in the last 10 seconds." : "";
}

/** Draws the last known lists. */
export function paint() {
  put($("#top-note"), note());
  fill($("#busiest"), !report ? "" : table("keys", report.keys, [["Key", keyLink], space, ["Users", usersOf], ...rates])
    + table("spaces", report.spaces, [space, ["Users", usersOf], ...rates])
    + table("users", report.users, [["User", row => esc(row.user)], ...rates]));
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
