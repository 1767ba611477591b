// @ts-check
// The overview's plots of request rate, error rate and p99 latency, and its store writes per number.
import { briefList } from "./brief.js";
import { $, api, clock, cluster, fill, num, put, sleep, sum } from "./lib.js";

/** @typedef {"requests_per_second" | "errors_per_second" | "p99_ms"} Field */
/** @typedef {{time_ms: number, numbers_per_second: number, store_writes_per_second: number} & Partial<Record<Field, number>>} Point */
/** @typedef {{time_ms: number, window_ms: number, points: Point[], missing: string[]}} Traffic */
/** @typedef {{field: Field, title: string, unit: string}} Plot */

/** @type {Plot[]} */
const plots = [
  { field: "requests_per_second", title: "Requests", unit: "/s" },
  { field: "errors_per_second", title: "Errors", unit: "/s" },
  { field: "p99_ms", title: "p99 latency", unit: " ms" },
];
const refreshMS = 2500;
const writesWindowMS = 60_000;
let loading = false, failed = false;
/** @type {Traffic | undefined} */
let latestTraffic;

/** @param {number} value */
const format = value => value >= 100 ? num(Math.round(value)) : String(Number(value.toPrecision(2)));

/**
 * Rounds up to 1, 2 or 5 times a power of ten.
 * @param {number} peak
 */
function axisMax(peak) {
  if (peak <= 0) return 1;
  const power = 10 ** Math.floor(Math.log10(peak));
  return power * ([1, 2, 5].find(step => step * power >= peak) ?? 10);
}

/**
 * Returns an SVG path in a 100 by 100 box. The line breaks where a point has no value.
 * @param {Traffic} traffic
 * @param {Field} field
 * @param {number} top
 */
function line({ points, time_ms, window_ms }, field, top) {
  return points.map((point, i) => {
    const value = point[field];
    if (value === undefined) return "";
    const at = `${(100 - (time_ms - point.time_ms) / window_ms * 100).toFixed(2)} ${(100 - value / top * 100).toFixed(2)}`;
    return points[i - 1]?.[field] === undefined ? `M${at}h0.01` : `L${at}`;
  }).join("");
}

/** The nodes count only the calls that reach them, so zero errors mean nothing during an outage. */
function outage() {
  const status = /** @type {{sets: {served: boolean, unowned: number, allocs: {state: string, sections: number}[]}[]} | null} */ (cluster.status);
  return cluster.stale || (status?.sets ?? []).some(set => !set.served || set.unowned > 0 || set.allocs.some(n => n.state === "silent" && n.sections > 0));
}

/**
 * @param {Traffic} traffic
 * @param {Plot} plot
 */
function figure(traffic, { field, title, unit }) {
  const peak = Math.max(0, ...traffic.points.map(point => point[field] ?? 0)), top = axisMax(peak);
  const latest = traffic.points.at(-1)?.[field];
  const errors = field === "errors_per_second", incomplete = errors && (outage() || failed || traffic.missing.length > 0);
  let value = latest === undefined ? "–" : format(latest) + unit;
  if (incomplete) value = latest ? `at least ${value}` : "unknown";
  if (cluster.stale) value = "unknown";
  return `<figure data-plot="${field}" class="${errors && (peak > 0 || outage()) ? "failing" : ""}">
    <figcaption>${title} <b>${value}</b></figcaption>
    <p class="small scale"><span>${format(top)}</span><span>0</span></p>
    <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label="${title}: peak ${format(peak)}${unit}"><path d="${line(traffic, field, top)}"/></svg>
    <p class="small times"><time>${clock(traffic.time_ms - traffic.window_ms)}</time><time>${clock(traffic.time_ms)}</time></p></figure>`;
}

/**
 * Averages over a minute, because reservations and releases come in bursts.
 * @param {Traffic} traffic
 */
function writesPerNumber({ points, time_ms }) {
  const recent = points.filter(point => time_ms - point.time_ms < writesWindowMS);
  const numbers = sum(recent, (/** @type {Point} */ point) => point.numbers_per_second);
  return numbers > 0 ? format(sum(recent, (/** @type {Point} */ point) => point.store_writes_per_second) / numbers) : "–";
}

/** Draws the last known traffic, with the cluster's current state. */
export function paint() {
  const traffic = latestTraffic;
  if (traffic) fill($("#plots"), plots.map(plot => figure(traffic, plot)).join(""));
  put($("#writes"), traffic && !failed && !cluster.stale ? writesPerNumber(traffic) : "–");
  put($("#plots-note"), [
    failed ? "The plots could not be updated." : traffic?.missing.length ? `No data from ${briefList(traffic.missing)}.` : "",
    outage() ? "Calls that fail before they reach a node are not counted." : "",
  ].join(" ").trim());
}

/** Loads the traffic, at most once per refreshMS. */
export async function refresh() {
  if (loading) return;
  loading = true;
  try {
    latestTraffic = await api("v1/traffic");
    failed = false;
  } catch {
    failed = true;
  }
  paint();
  await sleep(refreshMS);
  loading = false;
}
