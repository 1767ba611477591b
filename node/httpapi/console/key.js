// One key: who serves it, where it is, its holes, live.
import { $, api, clock, cluster, esc, fill, hasChat, num, put } from "./lib.js";

let key = null;     // { space, name, current, last, route, gaps }, the last two once they are known
let events = null;

export const shown = () => key;

export function close() {
  events?.close();
  key = events = null;
}

// open shows a key. The name is used as it is, because slashes and white space can be part of it.
export function open(name, space = "") {
  close();
  const of = space || (/^\d+$/.test(name) ? "uid" : hasChat() ? "chat" : "conv");
  put($("#hint"), `Enter a uid, such as 42, or a space and a key, such as ${hasChat() ? "chat" : "conv"} si_1_2.`);
  $("#hint").classList.remove("wrong");
  if (!name) return;
  $("#q").value = `${of} ${name}`;
  key = { space: of, name, gaps: null, last: [] };
  $("#record").innerHTML = `
    <div class="now"><div><p>Last number of <b>${esc(of)} ${esc(name)}</b><span id="asof"></span></p><h1 class="big" id="big">…</h1></div><ol class="tape" id="tape" aria-label="Last numbers"></ol></div>
    <dl class="figures part" id="facts"></dl>
    <div class="part"><h2>Declared gaps</h2><div class="life" id="life" aria-hidden="true"></div><ul class="holes" id="holes"></ul></div>`;
  watch(key);
  refresh();
}

const query = k => `space=${encodeURIComponent(k.space)}&key=${encodeURIComponent(k.name)}`;

function watch(k) {
  events = new EventSource("v1/watch?" + query(k));
  events.onmessage = e => {
    const { current } = JSON.parse(e.data);
    if (k !== key || current === k.current) return;
    if (k.current !== undefined || current > 0) k.last = [...k.last, { n: current, at: Date.now() }].slice(-8);
    k.current = current;
    paint();
  };
}

// refresh asks for what the stream does not tell.
export async function refresh() {
  const k = key;
  if (!k || k.asking) return;
  k.asking = true;      // answers can take seconds where nobody serves the key
  try {
    k.route = await api("v1/route?" + query(k));
    if (k === key) paint();
    k.gaps = (await api("v1/gaps?" + query(k))).gaps;
  } catch (e) {
    if (e.kind === "invalid_argument" && k === key) {
      close();
      put($("#hint"), e.message);
      $("#hint").classList.add("wrong");
      $("#record").innerHTML = "";
    }
  }
  k.asking = false;
  if (k === key) paint();
}

export function paint() {
  const k = key;
  if (!k) return;
  const set = cluster.status?.sets.find(s => s.name === k.route?.set), served = k.route?.owner && set?.served !== false;
  put($("#asof"), cluster.stale ? ` as of ${clock(cluster.at)}` : k.route && !served ? " (unavailable)" : "");
  if (k.current !== undefined) {
    const text = num(k.current), big = $("#big"), old = big.textContent;
    if (old !== text) big.innerHTML = [...text].map((c, i) => old !== "…" && old[i] !== c ? `<i>${c}</i>` : c).join("");
    big.style.setProperty("--long", text.length);
  }
  fill($("#tape"), k.last.map(l => `<li><span>${num(l.n)}</span><time>${clock(l.at, true)}</time></li>`).join(""));
  const r = k.route;
  if (!r) return;
  fill($("#facts"), Object.entries({ "served by": served ? r.owner : "no owner", Set: r.set, section: r.section, epoch: r.epoch })
    .map(([t, d]) => `<div><dt class="small">${t}</dt><dd>${esc(d)}</dd></div>`).join(""));
  if (!k.gaps) return;
  let at = 0, life = "";
  for (const h of k.gaps) { life += `<i style="flex:${h.from - at}"></i><i class="gone" style="flex:${h.to - h.from + 1}"></i>`; at = h.to; }
  fill($("#life"), k.current > at ? life + `<i style="flex:${k.current - at}"></i>` : life);
  fill($("#holes"), k.gaps.map(h => `<li><span>${num(h.from)} – ${num(h.to)}</span><span>${esc(h.cause || "")}</span></li>`).join("")
    || `<li class="none">${k.current ? `None. Every number from 1 to ${num(k.current)} was issued.` : "None: it has no number yet."}</li>`);
}
