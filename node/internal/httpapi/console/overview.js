// Is it served? Problems first, then Sets with their stores and nodes.
import { $, $$, allocs, calm, clock, cluster, cmd, development, esc, fill, loginVerdict, needsLogin, num, put, sleep, sum } from "./lib.js";
import { bar, perCell, size } from "./bar.js";
import { briefList, compareNames, describeRanges, few } from "./brief.js";
import { cannotOperate, takes } from "./admin.js";

const samples = 60;         // of the rate, one a second
const freshFor = 2500;      // how long a section that came is shown as new
const setsOpen = 5;         // of more Sets only those with problems are open at first, if they are few
const breath = 4;           // milliseconds of painting at a time: the browser needs several times as long to lay it out
const setsPerFrame = 12;    // how many new Sets the browser lays out in one frame
const past = new Map();     // node → { sections, fresh, freshAt, rates }

export function paint() {
  const s = cluster.status;
  if (!s) return paintRefusal();
  const nodes = s.sets.flatMap(set => set.allocs);
  put($("#verdict"), verdict(s));
  const known = s.sets.some(hasLeader);      // only leaders know the load
  put($("#rate"), known ? num(sum(nodes, n => n.rate)) : "–");
  put($("#keys"), known ? num(sum(nodes, n => n.keys)) : "–");
  put($("#answer"), answer(nodes));
  paintProblems(grouped(problems(s)));
  paintMoves(s.moves);
  const many = s.sets.length > setsOpen;
  if (many !== $("#sets").classList.contains("many")) {     // of many Sets, what happened tells more than the Sets do
    $("#sets").classList.toggle("many", many);
    many ? $("#common").before($("#history")) : $("#sets").after($("#history"));
  }
  put($("#common"), many && manyAreFragile(s.sets) ? describeFragile(s.sets) : "");
  fill($("#sets"), s.sets.map(set => outline(set, many)).join(""));
  paintSets(s.sets, $$("#sets > details"));
}

/** @type {Record<string, string>} A migration passes through these states for each chunk. */
const moveStates = { prepare: "preparing", frozen: "handing over a chunk", sealed: "handing over a chunk", committed: "handing over a chunk" };

/**
 * Changes only the texts of a migration that is shown already, so that its button keeps a click and the focus.
 * @param {{id: string, from: string, to: string, ranges: string[], state: string, reason?: string, keys: number, keys_total: number, eta_seconds: number}[]} moves
 */
function paintMoves(moves) {
  fill($("#moves"), moves.map(m => `<div class="move"><h2></h2><p></p><button class="btn quiet" data-abort="${esc(m.id)}">Abort</button></div>`).join(""));
  $$("#moves .move").forEach((el, i) => {
    const m = moves[i], total = m.keys_total ? " of about " + num(m.keys_total) : "", left = m.eta_seconds >= 1 ? `, ${num(m.eta_seconds)} s left` : "";
    el.style.setProperty("--done", Math.min(1, m.keys / Math.max(1, m.keys_total)));
    put($("h2", el), `Moving ${describeRanges(m.ranges)} from Set ${m.from} to ${m.to}`);
    put($("p", el), `${moveStates[m.state] ?? m.state}, ${num(m.keys)}${total} keys${left}${m.reason ? `: ${m.reason}` : ""}`);
    $("button", el).disabled = cannotOperate();
  });
}

/** @typedef {{name: string, facts?: {tolerated_failures?: number}}} SetFacts */

/** @param {SetFacts} set */
const isFragile = set => set.facts?.tolerated_failures === 0;

/**
 * A note that more than a few Sets would repeat is shown once, above them.
 * @param {SetFacts[]} sets
 */
const manyAreFragile = sets => sets.filter(isFragile).length > few;

/** @param {SetFacts[]} sets */
function describeFragile(sets) {
  const names = sets.filter(isFragile).map(set => set.name);
  return names.length === sets.length ? "No Set tolerates a failure." : `Sets ${briefList(names)} tolerate no failure.`;
}

const hasLeader = set => set.stores.some(n => n.role === "leader");

/**
 * Lets the first problem stand for more than a few that have the same advice.
 * @template {{what: string, why: string, command: string, set?: string}} Problem
 * @param {Problem[]} list
 * @returns {Problem[]}
 */
function grouped(list) {
  return list.flatMap(p => {
    const alike = list.filter(other => other.why === p.why && other.command === p.command);
    if (alike.length <= few) return [p];
    if (p !== alike[0]) return [];
    const sets = [...new Set(alike.flatMap(other => other.set || []))].sort(compareNames);
    return [{ ...p, what: `${p.what}, and ${alike.length - 1} more like this`, why: sets.length > 1 ? `Sets: ${briefList(sets)}. ${p.why}` : p.why }];
  });
}

function paintProblems(list) {
  fill($("#problems"), list.map(p => `
    <div class="problem ${p.bad ? "bad" : ""}"><div><h2>${esc(p.what)}</h2><p>${esc(p.why)}</p></div>
    <p class="mend">${cmd(p.command)}${p.command === "seqctl rebalance" && !cannotOperate() ? `<button class="btn" data-rebalance="${esc(p.set)}">Rebalance</button>` : ""}${p.offersConsoles ? otherConsoles() : ""}</p></div>`).join(""));
}

const otherConsoles = () => allocs().filter(n => n.http_addr && n.http_addr !== location.host && n.state !== "silent").slice(0, 3)
  .map(n => `<a class="btn" href="//${esc(n.http_addr)}/#overview">Console of ${esc(n.id)}</a>`).join("");

// paintRefusal says why there is no status yet.
function paintRefusal() {
  const refusal = cluster.refusal;
  if (!refusal) {
    if (!cluster.stale) return;
    put($("#verdict"), "No answer");
    return paintProblems([{ bad: true, what: "This node is not responding", why: "The page keeps retrying.", command: "seqctl status" }]);
  }
  put($("#verdict"), needsLogin() ? loginVerdict() : "This node does not serve yet");
  paintProblems(needsLogin() ? [] : [notReady(refusal)]);
}

const notReady = refusal => ({
  bad: true, what: refusal.message, command: "seqctl status",
  why: `If this lasts, its Set has no quorum. Start all initial nodes of a new cluster, or else a majority of the stores. If their data is gone, follow "Recover lost data" in docs/operate/recovery.md.`,
});

// paintSets lets the browser answer the user in between, since there may be a hundred Sets.
// A new round goes on where it has interrupted the last, or a slow browser would never reach the last Sets.
let round = 0, resumeAt = 0;
async function paintSets(sets, all) {
  const mine = ++round, busiest = Math.max(1, ...sets.map(rateOf)), follow = all.filter(el => el.open).length <= setsOpen;
  let since = performance.now();
  const first = resumeAt;
  for (let painted = 0; painted < sets.length; painted++) {
    const i = (first + painted) % sets.length;
    resumeAt = i + 1;
    const frameIsFull = all[i].hidden && (i + 1) % setsPerFrame === 0;
    all[i].hidden = false;
    paintSet(sets[i], all[i], i, busiest, follow);
    if (frameIsFull) await new Promise(requestAnimationFrame);
    else if (performance.now() - since < breath) continue;
    await sleep(0);
    if (mine !== round) return;
    since = performance.now();
  }
  resumeAt = 0;
}

// answer is how long stores take until a bound is on their disks, for the node that waits the longest.
function answer(nodes) {
  const ms = Math.max(0, ...nodes.map(n => n.store_ms ?? 0));
  return ms ? `${ms < 10 ? ms.toFixed(1) : num(ms)} ms` : "–";
}

const rateOf = set => sum(set.allocs, n => n.rate);

const seconds = () => Math.round((Date.now() - cluster.at) / 1000);

function verdict(s) {
  const out = s.sets.filter(set => !set.served).map(set => set.name), waiting = waits(s);
  if (needsLogin()) return loginVerdict();
  if (cluster.stale) return `No answer for ${seconds()} s`;
  if (!out.length && waiting) return `${num(waiting)} of ${num(sum(s.sets, set => set.sections))} sections are unavailable`;
  if (!out.length) return s.sets.length ? "Every key is served" : "The cluster has no Sets";
  if (out.length === s.sets.length) return out.length > 1 ? "No key is served" : `Set ${out[0]} is not served`;
  return out.length > 1 ? `Sets ${briefList(out)} are not served` : `Set ${out[0]} is not served`;
}

// waits is how many sections nobody serves, or a node that is not heard of.
const waits = s => sum(s.sets, set => set.unowned + sum(set.allocs.filter(n => n.state === "silent"), n => n.sections));

// seqsvr dev has no process that the user could start.
const returnsByItself = { why: "If the demonstration has pulled its plug, it returns by itself in a few seconds.", command: "seqctl status" };
const isAboutMissingNode = p => ["alloc_lost", "alloc_unreachable", "no_allocs"].includes(p.kind);

function problems(s) {
  if (needsLogin()) return [];
  if (!cluster.stale) return s.advice.map(p => development && isAboutMissingNode(p) ? { ...p, ...returnsByItself } : p);
  const cause = cluster.refusal ? `This node answers: ${cluster.refusal.message}.` : "This node is not responding.";
  return [{ bad: true, what: `Showing data from ${clock(cluster.at)}`, why: `${cause} The page keeps retrying.`, command: "seqctl status", offersConsoles: true }, ...s.advice];
}

const outline = (s, many) => `<details class="set part" data-set="${esc(s.name)}" ${many ? "hidden" : "open"}>
  <summary><h2>Set ${esc(s.name)}</h2><span class="small"></span><span class="note"></span><span class="total r"></span></summary><dl class="facts"></dl><div class="tiers"></div></details>`;

// tiers has what seldom changes, so that focus and animations outlive the rest.
function tiers(s, i) {
  return `
      <div class="stores"><p class="small">Stores<span class="answer"></span></p><ul>${s.stores.map(n => `
        <li data-store="${esc(n.id)}"><b>${esc(n.id)}</b><span class="small"></span><i></i></li>`).join("")}</ul></div>
      <div class="nodes">
        <p class="row small"><span>AllocSvrs</span><span></span><span>${i ? "sections" : `sections, ${perCell(s.sections)} per dot<span class="even">even share</span>`}</span><span class="trend"></span><span class="r">numbers/s</span><span class="r">keys</span><span class="r"><button class="btn quiet" data-rebalance="${esc(s.name)}" aria-label="Rebalance Set ${esc(s.name)}">Rebalance</button></span></p>
        <ul>${s.allocs.map(n => `
        <li class="row" data-alloc="${esc(n.id)}"><span class="who"><b>${esc(n.id)}</b><span class="small"></span></span>
          <span class="r count"></span><span class="lane">${bar(0, 0, 1)}</span>
          <svg class="spark trend" viewBox="0 0 140 28" aria-hidden="true"><path/></svg>
          <span class="r rate"></span><span class="r held"></span><span class="r"><button class="btn quiet"></button></span></li>`).join("")}</ul>
        <div class="wires" aria-hidden="true"><svg></svg></div>
      </div>`;
}

// holds is what a Set has, in words where it has everything of a space.
function holds(s) {
  if (cluster.status.sets.length === 1) return "all keys";
  return describeRanges(s.ranges) || (hasLeader(s) ? "no ranges" : "ranges unknown");
}

function paintSet(s, el, i, busiest, follow) {
  const newlyDead = !s.served && !el.classList.contains("dead");
  if (newlyDead && cluster.status.sets.filter(set => !set.served).length <= few) el.open = true;
  el.classList.toggle("dead", !s.served);
  el.style.setProperty("--load", rateOf(s) / busiest);
  el.style.setProperty("--rows", Math.max(s.stores.length, s.allocs.length));      // so high it is when it is open
  put($("summary .small", el), holds(s));
  put($(".total", el), num(rateOf(s)) + "/s");
  const leader = s.stores.find(n => n.role === "leader");
  put($(".note", el), cluster.stale ? `as of ${clock(cluster.at)}` : !s.served ? "unavailable" : s.moving ? `${s.moving} ${el.open ? "sections are " : ""}moving`
    : !el.open && isFragile(s) && !manyAreFragile(cluster.status.sets) ? "tolerates no failure" : "");
  if (!el.open) return;
  fill($(".facts", el), (s.facts?.summary ?? []).map(f => `<div class="${f.warn ? "warn" : ""}"><dt class="small">${esc(f.label)}</dt><dd>${esc(f.text)}</dd></div>`).join(""));
  fill($(".tiers", el), tiers(s, i));
  $$("[data-store]", el).forEach((li, i) => {
    const n = s.stores[i], lag = leader && n.applied ? leader.applied - n.applied : 0;      // A store that does not answer reports 0.
    li.className = n.silent || n.disk === "stalled" ? "silent" : n === leader ? "leads" : "";
    put($("span", li), n.silent ? "unreachable" : n.disk === "stalled" ? "cannot write" : n === leader ? "leader" : !leader ? "no leader" : n.role === "joining" ? "joining" : !n.applied ? "no answer" : lag > 0 ? `${num(lag)} behind` : "in sync");
    $("i", li).style.setProperty("--behind", lag > 0 ? "3px" : "0px");
  });
  put($(".answer", el), cluster.status.sets.length > 1 ? answer(s.allocs) : "");
  $("[data-rebalance]", el).disabled = cannotOperate() || !s.served;
  const open = s.allocs.filter(takes).length, largest = Math.max(0, ...s.allocs.map(n => n.sections)) / perCell(s.sections);
  $(".nodes ul", el).classList.toggle("tight", largest > 720);
  const before = s.allocs.map(n => past.get(n.id)?.sections ?? n.sections);
  const peak = Math.max(50, ...s.allocs.flatMap(n => past.get(n.id)?.rates ?? []), ...s.allocs.map(n => n.rate));
  $$("[data-alloc]", el).forEach((li, i) => paintNode(li, s, s.allocs[i], open, peak));
  const from = pick(s, i => before[i] - s.allocs[i].sections), to = pick(s, i => s.allocs[i].sections - before[i]);
  if (follow && from >= 0 && to >= 0 && !cluster.stale) fly($(".nodes", el), from, to);
}

// pick is the node with the most of something, -1 if none has any.
function pick(s, of) {
  const most = Math.max(0, ...s.allocs.map((_, i) => of(i)));
  return most ? s.allocs.findIndex((_, i) => of(i) === most) : -1;
}

function paintNode(el, set, n, open, peak) {
  const now = Date.now(), p = past.get(n.id) ?? { sections: n.sections, fresh: 0, freshAt: 0, rates: [] };
  past.set(n.id, p);
  if (now - p.freshAt > freshFor) p.fresh = 0;
  if (n.sections > p.sections) { p.fresh += n.sections - p.sections; p.freshAt = now; }
  p.fresh = Math.min(p.fresh, n.sections);
  p.sections = n.sections;
  if (!cluster.stale && p.at !== cluster.at) { p.rates = [...p.rates, n.rate].slice(-samples); p.at = cluster.at; }
  $(".bar", el).style.cssText = size(n.sections, p.fresh, set.sections);
  $(".lane", el).style.setProperty("--share", set.sections / perCell(set.sections) / 10 / (open || set.allocs.length));
  put($(".who .small", el), n.state === "serving" || n.state === "unknown" ? "" : n.state === "silent" ? "unreachable" : n.state);
  put($(".count", el), num(n.sections));
  put($(".rate", el), n.rate >= 1 ? num(n.rate) : n.rate > .05 ? "< 1" : "–");
  put($(".held", el), n.keys ? num(n.keys) : "–");
  const step = 142 / (samples - 1), start = samples - p.rates.length;
  $(".spark path", el).setAttribute("d", p.rates.length < 4 ? "" :
    `M${start * step - 1} 30L` + p.rates.map((r, i) => `${((start + i) * step - 1).toFixed(1)} ${(27 - r / peak * 24).toFixed(1)}`).join("L") + "L142 30");
  const b = $("button", el), back = n.state === "draining" || n.state === "drained";
  put(b, back ? "Undrain" : "Drain");
  b.setAttribute("aria-label", `${b.textContent} ${n.id}`);
  b.title = cluster.status.read_only ? "This needs the role operate" : back ? `Assign sections to ${n.id} again` : `Move all sections off ${n.id} without gaps`;
  b.dataset.node = n.id;
  b.disabled = cannotOperate() || !set.served || !back && (!takes(n) || open < 2);
}

// Sections travel along a wire from the end of one bar to the end of the other.
async function fly(nodes, from, to) {
  const layer = $(".wires", nodes), box = layer.getBoundingClientRect(), rows = $$("[data-alloc]", nodes);
  if (!box.width || calm.matches || document.hidden) return;
  const end = row => { const r = $(".bar", row).getBoundingClientRect(); return [r.right - box.left + 6, r.top - box.top + r.height / 2]; };
  const [ax, ay] = end(rows[from]), [bx, by] = end(rows[to]), x = Math.ceil(Math.max(...rows.map(row => end(row)[0])) / 24) * 24 + 20, r = Math.sign(by - ay) * 8;
  const path = `M${ax} ${ay}H${x - 8}q8 0 8 ${r}V${by - r}q0 ${r} -8 ${r}H${bx}`;
  const wire = document.createElementNS("http://www.w3.org/2000/svg", "path"), cell = document.createElement("i");
  wire.setAttribute("d", path); $("svg", layer).append(wire);
  cell.style.offsetPath = `path("${path}")`; layer.append(cell);
  await cell.animate([{ offsetDistance: "0%" }, { offsetDistance: "100%" }], { duration: 1200, easing: "cubic-bezier(.5,0,.4,1)" }).finished;
  cell.remove(); wire.remove();
}
