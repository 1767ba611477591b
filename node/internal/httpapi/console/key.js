// One key: its last number, who serves it, and its gaps.
// The page polls. A stream would hold one of the browser's six connections to the node, in every tab.
import { $, api, clock, cluster, esc, fill, hasChat, num, put, spaces, visible } from "./lib.js";

const freshFor = 3500;      // how long an answer counts as the key's present state

/**
 * @typedef {object} Key
 * @property {string} space
 * @property {boolean} guessed Whether the user has left the choice of the space to the page.
 * @property {string} name
 * @property {{n: bigint, seen?: number}[]} last The latest values. The first one has no time, because it may be of any age.
 * @property {bigint} [current]
 * @property {{from: string, to: string, cause?: string}[]} [gaps] They were read after current, so none below it is missing.
 * @property {number} [at] When current arrived.
 * @property {string} [failure] Why the latest attempt to read the key has failed.
 * @property {string} [detail] The node's own words for that failure.
 * @property {{set: string, owner?: string, section: number, epoch: number}} [route]
 * @property {boolean} [asking]
 */

/** @type {Key | null} */
let key = null;

export const shown = () => key;

/** Reports whether a key is shown without its present number. */
export const isStale = () => !!key && (!!key.failure || !key.at || Date.now() - key.at > freshFor);

export function close() {
  key = null;
  $("#record").innerHTML = "";
}

/**
 * Escapes a name as the busiest keys do, and quotes it if it begins or ends with white space.
 * @param {string} name
 */
const quote = name => /^["\s]|\s$/.test(name) ? `"${visible(name)}"` : visible(name);

/** @param {string} name */
const likelySpace = name => /^\d+$/.test(name) ? "uid" : hasChat() ? "chat" : "conv";

/** Shows the key again if its space was guessed before the cluster's spaces were known. */
export function chooseSpaceAgain() {
  if (key?.guessed && key.space !== likelySpace(key.name)) show(key.name, "");
}

// open shows a key, and puts it in the fields. The name is used as it is, because slashes and white space can be part of it.
export function open(name, space = "") {
  $("#space").value = space;
  $("#q").value = name;
  $("#hint").classList.remove("wrong");
  show(name, space);
}

function show(name, space) {
  close();
  if (!name) return;
  const of = space || likelySpace(name);
  key = { space: of, guessed: !space, name, last: [] };
  $("#record").innerHTML = `
    <div class="now"><div><p>Last number of <b>${esc(of)} <bdi>${esc(quote(name))}</bdi></b><span id="asof"></span></p><h1 class="big" id="big">…</h1></div><ol class="tape" id="tape" aria-label="Last numbers seen"></ol></div>
    <dl class="figures part" id="facts"></dl>
    <div class="part"><h2>Declared gaps</h2><div class="life" id="life" aria-hidden="true"></div><ul class="gaps" id="gaps"></ul></div>`;
}

/** Reads the key again, unless an earlier call still waits. */
export async function refresh() {
  const k = key;
  if (!k || k.asking) return;
  k.asking = true;      // answers can take seconds where nobody serves the key
  const query = `?space=${encodeURIComponent(k.space)}&key=${encodeURIComponent(k.name)}`;
  try {
    k.route = await api("v1/route" + query);
    // JavaScript would round JSON numbers above 2^53.
    const current = BigInt((await api(`v1/current${query}&numbers=string`)).current), at = Date.now();
    const { gaps } = await api(`v1/gaps${query}&numbers=string`);
    const follows = k.current !== undefined && current >= k.current;      // A new cluster or a recovery can lower it.
    if (!follows) k.last = current ? [{ n: current }] : [];
    else if (current > k.current) k.last = [...k.last, { n: current, seen: at }].slice(-8);
    Object.assign(k, { current, gaps, at, failure: "", detail: "" });
  } catch (e) {
    k.failure = !e.kind ? "this node does not answer" : e.status >= 500 ? "no node serves it at present" : e.kind === "busy" ? "the cluster is busy" : e.message;
    k.detail = e.kind ? e.message : "";
    if (e.kind === "invalid_argument" && k === key) {
      close();
      put($("#hint"), e.message);
      $("#hint").classList.add("wrong");
    }
  }
  k.asking = false;
}

export function paint() {
  fill($("#spaces"), [...new Set(spaces())].map(name => `<option value="${esc(name)}">`).join(""));
  if (!$("#hint").classList.contains("wrong")) put($("#hint"), cluster.status ? `Without a space, a number is a uid, and a name is in ${likelySpace("")}.` : "");
  const k = key;
  if (!k) return;
  const set = cluster.status?.sets.find(s => s.name === k.route?.set), served = k.route?.owner && set?.served !== false;
  put($("#asof"), (isStale() && k.at ? ` as of ${clock(k.at)}` : "") + (k.failure ? ` (unavailable: ${k.failure})` : ""));
  $("#asof").title = k.detail ?? "";
  const r = k.route;
  if (r) fill($("#facts"), Object.entries({ "served by": served ? r.owner : "no owner", Set: r.set, section: r.section, epoch: r.epoch })
    .map(([t, d]) => `<div><dt class="small">${t}</dt><dd>${esc(d)}</dd></div>`).join(""));
  if (k.current === undefined) return;
  const text = num(k.current), big = $("#big"), old = big.textContent;
  if (old !== text) big.innerHTML = [...text].map((c, i) => old !== "…" && old[i] !== c ? `<i>${c}</i>` : c).join("");
  big.style.setProperty("--long", text.length);
  big.classList.toggle("old", isStale());
  fill($("#tape"), k.last.map(l => `<li><span>${num(l.n)}</span>${l.seen ? `<time>seen ${clock(l.seen)}</time>` : ""}</li>`).join(""));
  let at = 0, life = "";      // The bar is only a picture, so it may round.
  for (const h of k.gaps) { life += `<i style="flex:${h.from - at}"></i><i class="gone" style="flex:${h.to - h.from + 1}"></i>`; at = Number(h.to); }
  fill($("#life"), k.current > at ? life + `<i style="flex:${Number(k.current) - at}"></i>` : life);
  fill($("#gaps"), k.gaps.map(h => `<li><span>${num(h.from)} – ${num(h.to)}</span><span>${esc(h.cause || "")}</span></li>`).join("")
    || `<li class="none">${k.current ? `None. Every number from 1 to ${num(k.current)} was issued.` : "None: it has no number yet."}</li>`);
}
