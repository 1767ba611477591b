// Two phones in one conversation, which this cluster really numbers. The messages
// themselves stay in this page: they are the chat system's part.
import { $, $$, api, calm, cluster, esc, fill, isExact, num, put, sleep, spaces, uuid } from "./lib.js";
import { cannotOperate, takes } from "./admin.js";
import { few } from "./brief.js";

// The space and its key are chosen once the cluster's spaces are known. Each kind has a page of its own, which starts afresh.
export let space = "", conversation = "";
const isShown = () => !document.hidden && !$("#view-try").hidden;
const exact = () => isExact(space);
function chooseSpace() {
  if (space || !cluster.status?.sets.some(s => s.served)) return;
  const exactSpace = ["chat", "conv"].find(isExact), ordinarySpace = ["uid", "conv"].find(name => spaces().includes(name) && !isExact(name));
  const wantsOrdinary = new URLSearchParams(location.search).get("kind") === "ordinary";
  space = (wantsOrdinary ? ordinarySpace ?? exactSpace : exactSpace ?? ordinarySpace) ?? "conv";
  // A uid of ten digits is unlikely to be one that the user has tried out.
  conversation = space === "uid" ? String(1e9 + Math.floor(Math.random() * 1e9)) : "try_" + uuid().slice(0, 6);
  $("#kinds").hidden = !exactSpace || !ordinarySpace;
  $(exact() ? "#exact" : "#ordinary").setAttribute("aria-current", "true");
}

const stored = new Map();       // messages by number, which is a BigInt
let unstored = 0;               // how many messages have asked for a number, and are not in stored yet
const phones = ["Mira", "Jon"].map((name, i) => ({ name, el: $("#phone" + i), has: new Map(), drafts: [], shown: new Set(), asked: new Set() }));
const lines = ["Dinner?", "Where?", "Luigi’s", "Eight?", "Fine", "Ana too?", "Sure", "Table’s booked", "Great", "Bring cash", "Will do", "Raining", "Taxi then", "On my way", "Me too"];
let spoken = 0, last = 0n, owner = "", pair = [];
let latestGap = null;           // the gap that a reply has declared since the latest fault began
let lost = null;                // the machine that was ended from this page: { id, is, lease, until }

const line = p => { const i = p && $("input", p.el), typed = i?.value.trim(); if (i) i.value = ""; return typed || lines[spoken++ % lines.length]; };
const invitation = $("#say").textContent;
let headlineHolds = () => true;
/**
 * Sets the headline.
 * @param {string} text
 * @param {() => boolean} [holds] for a text about a passing state: whether that state still lasts
 */
function say(text, holds = () => true) {
  headlineHolds = holds;
  put($("#say"), text);
}

/** @param {Iterable<bigint>} numbers */
const highest = numbers => [...numbers].reduce((a, b) => a > b ? a : b, 0n);

// A new cluster numbers the conversation from 1 again, so the old messages must go.
let clusterID = "";
function noticeNewCluster() {
  if (clusterID && clusterID !== cluster.id) {
    stored.clear();
    [last, lost] = [0n, null];
    for (const p of phones) { p.has.clear(); p.shown.clear(); p.asked.clear(); drawPhone(p); }
    say("This is a new cluster, so the conversation starts again.");
  }
  clusterID = cluster.id;
}

// The whole of what a chat system does to number a message. The message's id makes
// the call repeatable: however often it is sent, there is one number.
async function number(id) {
  while (!space) await sleep(100);
  let retrying = true;
  for (;;) {
    try {
      const r = await api("v1/alloc?numbers=string", { space, key: conversation, request_id: id });
      retrying = false;
      noticeNewCluster();
      latestGap = r.hole ?? latestGap;
      return { n: BigInt(r.first), hole: r.hole, clusterID };
    } catch (e) {
      if (["invalid_argument", "unauthorized", "exhausted"].includes(e.kind)) throw e;
      say("No answer. Retrying with the same request ID, so the message cannot get two numbers.", () => retrying);
      await sleep(700);
    }
  }
}

// send numbers a message and delivers it, but not before shown. Lost: not to the other phone.
async function send(from, text, lost, shown) {
  const draft = { text, from }, dropDraft = () => { from.drafts = from.drafts.filter(d => d !== draft); drawPhone(from); };
  from.drafts.push(draft); drawPhone(from);
  unstored++;
  let m;
  try {
    const [numbered] = await Promise.all([number(uuid()), token(from.el, "", false), shown]);
    m = { ...draft, ...numbered };
  } catch (e) {
    dropDraft();
    throw e;
  } finally {
    unstored--;
  }
  if (m.clusterID === clusterID) {
    stored.set(m.n, m);
    last = highest([last, m.n]);
  }
  drawService();
  await Promise.all(phones.map(async p => {
    if (!await token(p.el, num(m.n), true, lost && p !== from)) return;
    if (p === from) dropDraft();
    receive(p, m);
  }));
  return m;
}

// Each message names the one before it. What a phone lacks then, it fetches.
function receive(p, m) {
  if (stored.get(m.n) !== m) return;      // It is from the cluster before this one.
  p.has.set(m.n, m);
  drawPhone(p);
  for (const n of missing(p)) fetchOne(p, n);
}

// before is the message that one follows. In a declared hole the chat's store knows where the issued ones end.
const before = m => m.hole || m.foreign ? highest([...stored.keys()].filter(n => n < m.n)) : m.n - 1n;

// missing is the newest message that a phone knows of and lacks. What came before that one, it will say itself.
function missing(p) {
  let n = highest(p.has.keys());
  while (p.has.has(n)) n = before(p.has.get(n));
  return n > 0 ? [n] : [];
}

async function fetchOne(p, n) {
  if (p.asked.has(n)) return;
  p.asked.add(n);
  await sleep(1400);
  while (!stored.has(n) && unstored) await sleep(100);      // perhaps numbered, but still on its way to the chat's store
  if (!p.asked.has(n)) return;      // The cluster is new.
  // Another client, such as seqctl, has taken the numbers since the previous message.
  if (!stored.has(n)) stored.set(n, { n, foreign: true });
  const m = stored.get(n);
  if (!p.has.has(n) && await token(p.el, num(n), true)) receive(p, m);
}

/**
 * Returns the rows for the numbers that another client has taken since the previous message. Many share one row.
 * @param {{n: bigint, foreign: boolean}} m stands for the last of them
 */
function foreignRows(m) {
  const first = before(m) + 1n, count = Number(m.n - first) + 1, text = "taken by another client";
  const row = (/** @type {bigint} */ n) => ({ at: n, n: num(n), text, kind: "foreign" });
  if (count > few) return [{ ...row(m.n), text: `${num(first)} to ${num(m.n)} ${text}` }];
  return Array.from({ length: count }, (_, i) => row(first + BigInt(i)));
}

function drawPhone(p) {
  const rows = [...p.has.values()].flatMap(m => m.foreign ? foreignRows(m) : { at: m.n, n: num(m.n), text: m.text, own: m.from === p, kind: "" });
  for (const n of missing(p)) rows.push({ at: n, n: num(n), text: "missing", kind: "lost" });
  for (const m of p.has.values()) if (m.hole && before(m) < m.n - 1n) rows.push({ at: m.n - 1n, kind: "hole", text: skipped(m, "–") + " skipped" });
  rows.sort((a, b) => Number(a.at - b.at));
  for (const d of p.drafts) rows.push({ at: d.text, n: "…", text: d.text, own: true, kind: "draft" });
  if (!$("form", p.el)) p.el.innerHTML = `<header><b>${p.name}</b><span class="small"></span></header><ol class="chat" tabindex="0" aria-label="${p.name}’s messages"></ol>
    <form><input aria-label="${p.name}’s message" maxlength="60" autocomplete="off"><button class="btn">Send</button></form>`;
  for (const q of phones) if ($("input", q.el)) $("input", q.el).placeholder = lines[spoken % lines.length];
  const lacks = missing(p), is = $("header span", p.el);
  put(is, lacks.length ? "missing " + lacks.map(num).join(", ") : p.has.size ? "complete" : "");
  is.classList.toggle("lacks", lacks.length > 0);
  const chat = $(".chat", p.el), top = chat.scrollTop, atEnd = p.drawnHidden || chat.scrollHeight - top - chat.clientHeight < 24;
  p.drawnHidden = !chat.clientHeight;      // A hidden list cannot be scrolled, so refresh does that later.
  chat.innerHTML = rows.map(r => {
    const id = r.at + (r.kind || ""), fresh = !p.shown.has(id);
    p.shown.add(id);
    return `<li class="${r.kind || ""} ${r.own ? "own" : ""} ${fresh ? "in" : ""}">${r.kind === "hole" ? "" : `<span class="n">${r.n}</span>`}<span class="b">${esc(r.text)}</span></li>`;
  }).join("");
  chat.scrollTop = atEnd ? chat.scrollHeight : top;
}

// drawService shows the node that numbers the conversation, and another one.
export function drawService() {
  if (isShown() && !headlineHolds()) say(invitation);
  const set = cluster.status?.sets.find(s => s.allocs.some(n => n.id === owner));
  if (!set) return;
  const there = id => set.allocs.some(n => n.id === id && takes(n));
  const answers = id => set.allocs.some(n => n.id === id && !["silent", "unknown"].includes(n.state));
  if (lost && Date.now() > lost.until && answers(lost.id)) lost = null;
  if (!pair.includes(owner) || !pair.every(id => id === lost?.id || set.allocs.some(n => n.id === id))) {
    const others = set.allocs.filter(n => n.id !== owner);
    pair = [owner, (others.find(takes) ?? others[0])?.id].filter(Boolean).sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  }
  const is = id => id === lost?.id ? lost.is : id === owner ? set.served || lost ? "serves" : "has no lease" : there(id) ? "other keys" : "unavailable";
  fill($("#service"), `<div class="machines">${pair.map(id => `
    <div class="machine ${id === lost?.id ? lost.is === "killed" ? "killed" : "dark" : id === owner ? "serves" : "spare"}"><b>${esc(id)}</b><output>${id === owner && !(lost?.id === id && lost.lease) ? num(last) : ""}</output>
      <span class="small">${is(id)}</span>${id === lost?.id && lost.lease && id === owner ? `<i class="lease" style="animation-duration:${lost.lease}ms"></i>` : ""}</div>`).join("")}
    </div><p class="disks">${"<i></i>".repeat(set.stores.length)} ${set.stores.length > 1 ? "stores persist" : "store persists"} ${exact() ? "each number" : "its range"}</p>`);
  for (const b of $$("#faults button")) b.disabled = busy || cluster.stale || b.id !== "lose" && (cannotOperate() || !!lost || !set.served);
}

let asking = false;
export async function refresh() {
  chooseSpace();
  noticeNewCluster();
  if (isShown()) for (const p of phones.filter(p => p.drawnHidden)) drawPhone(p);
  if (asking || !space) return;
  asking = true;
  try {
    owner = (await api(`v1/route?space=${space}&key=${conversation}`)).owner || owner;
  } catch { /* the page says that it is stale */ }
  asking = false;
  drawService();
}

// Something travels between a phone and the node that numbers. False: it got lost.
async function token(phone, text, back, lost) {
  const box = $("#stage").getBoundingClientRect(), node = $(".machine.serves");
  if (!box.width || !node || calm.matches || document.hidden) { await sleep(200); return !lost; }
  const m = node.getBoundingClientRect(), p = phone.getBoundingClientRect();
  const there = [m.left + m.width / 2 - box.left, m.top + m.height / 2 - box.top];
  const here = [p.left + p.width / 2 - box.left, Math.max(there[1], p.top + 20 - box.top)];
  const [a, b] = back ? [there, here] : [here, there], at = (x, y) => `translate(${x}px,${y}px)`;
  const el = document.createElement("i");
  el.className = "token"; el.textContent = text; $("#stage").append(el);
  const mid = [a[0] + (b[0] - a[0]) * .5, a[1] + (b[1] - a[1]) * .5];
  await el.animate([{ transform: at(...a) }, { transform: at(...(lost ? mid : b)) }], { duration: lost ? 350 : 600, easing: lost ? "ease-in" : "ease-in-out", fill: "forwards" }).finished;
  if (lost) { el.classList.add("lost"); await el.animate([{ transform: at(...mid), opacity: 1 }, { transform: at(mid[0], mid[1] + 110) + " rotate(50deg)", opacity: 0 }], { duration: 1100, easing: "ease-in" }).finished; }
  el.remove();
  return !lost;
}

// What can go wrong, for real: the answers and the numbers are the cluster's.
const faults = {
  async lose() {
    const [mira, jon] = phones;
    say("A message gets lost on its way to Jon. He cannot know.");
    const m = await send(mira, line(mira), true);
    await sleep(900);
    say(`The next one says that it follows ${num(m.n)}. So Jon fetches ${num(m.n)}.`);
    await send(mira, line());
    while (missing(jon).length) await sleep(100);
    say("The sequence numbers revealed the loss, and the message was recovered.");
  },

  async kill() {
    lost = { id: owner, is: "killed", until: Infinity };
    drawService();
    say(`The process on ${owner} is dead. ${exact() ? "The stores have every number." : "Its counters are still in shared memory."}`);
    const restarted = api("v1/dev/kill", { node: owner }, 60e3);
    // The message is numbered and delivered even if the request for the fault fails.
    const back = Promise.allSettled([restarted, sleep(1800)]).then(() => { lost = null; drawService(); });
    await sleep(100);
    const m = await send(phones[1], line(phones[1]), false, back), { ms } = await restarted;
    say(latestGap ? `That took longer than its lease. ${declared(latestGap)}` : `The new process resumed at ${num(m.n)}, ${took(ms)} later. Nothing is lost.`);
  },

  async plug() {
    const id = owner, lease = cluster.status.sets.flatMap(s => s.allocs).find(n => n.id === id)?.lease_ms || 2000, began = Date.now();
    lost = { id, is: "no power", lease, until: Infinity };
    drawService();
    say(`${id} is off, and its memory is gone. ${exact() ? "The stores have every number." : "Now its lease has to expire."}`);
    const { ms } = await api("v1/dev/unplug", { node: id });
    const until = began + ms;
    if (lost) lost.until = until;
    // If no other node can take the key, it stays with this one until the power is back.
    const moved = (async () => { while (owner === id && Date.now() < until) { await sleep(100); await refresh(); } return Date.now() - began; })();
    const [m, gone] = await Promise.all([send(phones[0], line(phones[0]), false, moved), moved]);
    await refresh();
    const next = owner, how = next === id ? "is back, and " : exact() ? "" : `took over after ${took(gone)} and `;
    let readBy;      // The time for reading begins when the conclusion is first shown.
    say(`${next} ${how}continues at ${num(m.n)}. ${latestGap ? declared(latestGap) : "No number is skipped."}`, () => Date.now() < (readBy ??= Date.now() + readingTime) || owner === next && last === m.n);
  },
};
const readingTime = 5000;       // how long a conclusion stays, even if the chat goes on
const took = ms => `${(ms / 1000).toFixed(1)} s`;
const skipped = (m, to) => `${num(before(m) + 1n)} ${to} ${num(m.n - 1n)}`;
const declared = gap => `It declares the gap ${num(gap.from)} to ${num(gap.to)}. A gap can hold messages, so readers read through it.`;

let busy = false;
async function fault(name) {
  [busy, latestGap] = [true, null];
  drawService();
  try {
    await faults[name]();
  } catch (e) {
    lost = null;
    say(e.kind ? e.message : "The cluster did not answer, so that fault may not have happened.");
  }
  busy = false;
  drawService();
}

for (const b of $$("#faults button")) {
  b.addEventListener("click", () => fault(b.id));
}
for (const p of phones) {
  drawPhone(p);
  p.el.addEventListener("submit", async e => {
    e.preventDefault();
    try {
      const duringFault = busy, m = await send(p, line(p));
      if (m.n <= 2n && !duringFault) say(m.n === 1n ? "It got 1. The next one gets 2, wherever it comes from." : "Send from the other phone too, or lose a message on the way.");
    } catch (err) {
      say(err.message);
    }
  });
}
