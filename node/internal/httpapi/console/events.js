// What happened in the last hours: a mark on an axis for all of it, and words for the newest.
import { $, api, clock, cluster, esc, fill, num, put, sleep } from "./lib.js";
import { describeRanges } from "./brief.js";

const every = 5000;             // between two looks into the log
const together = 2 * 6e4;       // the same within this time is told once
const few = 8;                  // lines, until somebody wants to see more
// The axis is as short as what is told allows: length, distance of its ticks, name, in minutes.
const lengths = [[10, 2, "10 minutes"], [60, 10, "hour"], [360, 60, "6 hours"], [1440, 240, "24 hours"]];

// What the cluster does by itself: its mark, and how it is said of one and of several.
const facts = {
  "leader elected": ["elect", "leads", "lead"],
  "node joined": ["", "joined", "joined"],
  "node left": ["", "left", "left"],
  "node restarted": ["", "restarted", "restarted"],
  "node lost": ["loss", "was lost", "were lost"],
  "store lost": ["loss", "became unreachable", "became unreachable"],
  "store back": ["", "is back", "are back"],
  "set closed": ["loss", "was closed", "were closed"],
  "move done": ["", "is done", "are done"],
  "move aborted": ["loss", "was aborted", "were aborted"],
};

let log = [], of = "", at = 0, failure = "", asking = false, all = false;

// refresh asks for what is new.
export async function refresh() {
  if (asking || !cluster.status) return;
  asking = true;
  if (of !== cluster.status.cluster_id) [log, of, at] = [[], cluster.status.cluster_id, 0];     // a new cluster counts from 1
  try {
    const { events } = await api(`v1/events?after=${log.at(-1)?.number ?? 0}`);
    log = [...log, ...events].slice(-1000);
    [at, failure] = [Date.now(), ""];
  } catch (e) {
    failure = e.kind ? e.message : "No answer";
  }
  paint();
  await sleep(every);
  asking = false;
}

// runs puts together what happened to several at nearly the same time.
function runs(events) {
  const out = [];
  for (const e of events) {
    const time = Date.parse(e.time), last = out.at(-1);
    if (last && facts[e.event] && last.event === e.event && last.set === e.set && time - last.since < together) {
      last.names.add(e.about);
      last.time = time;
    } else out.push({ ...e, time, since: time, names: new Set([e.about]) });
  }
  return out;
}

const byWeight = ["loss", "admin", "elect", ""];
const mark = r => facts[r.event]?.[0] ?? "admin";

function title(r) {
  const [, one, several] = facts[r.event] ?? [], names = [...r.names];
  if (!one) return `${r.user || "anonymous"}: ${r.event} ${r.about}`;
  const who = r.event === "set closed" ? [`Set ${r.set}`] : r.event.startsWith("move") ? names.map(n => `Move ${n},`) : names;
  return `${who.length > 3 ? `${who.length} ${r.event.split(" ")[0]}s` : listed(who)} ${who.length > 1 ? several : one}${r.event === "leader elected" ? ` Set ${r.set}` : ""}`;
}

/**
 * The detail of a migration that has started is the list of its ranges. The log cuts a long list short.
 * @param {{event: string, failed?: boolean, detail?: string}} r
 * @returns {string}
 */
function detail(r) {
  if (r.event !== "move" || r.failed || !r.detail) return r.detail ?? "";
  const ranges = r.detail.split(" ");
  return r.detail.endsWith("…") ? `${describeRanges(ranges.slice(0, -1))}, and more` : describeRanges(ranges);
}

const ago = ms => ms < 6e4 ? "just now" : ms < 36e5 ? `${Math.floor(ms / 6e4)} min ago` : `${Math.floor(ms / 36e5)} h ago`;

export function paint() {
  const old = cluster.stale || failure !== "", now = old ? at : Date.now();
  put($("#history .note"), !old ? "" : at ? `as of ${clock(at)}` : failure);
  if (!at) return;
  const past = runs(log).filter(r => now - r.time < 1440 * 6e4), newest = past.slice(all ? 0 : -few).reverse();
  const oldest = now - (newest.at(-1)?.time ?? now);
  const [length, tick, name] = lengths.find(l => oldest < l[0] * 6e4) ?? lengths.at(-1);
  const place = t => Math.min(100, 100 - (now - t) / length / 600).toFixed(1);
  put($("#history h2"), `Events in the last ${newest.length ? name : "24 hours"}`);

  const taken = [], marks = [];       // of marks that would cover each other, the one that matters most
  for (const kind of byWeight) {
    for (const at of past.filter(r => mark(r) === kind).map(r => +place(r.time))) {
      if (at < 0 || taken.some(t => Math.abs(t - at) < 1)) continue;
      taken.push(at);
      marks.push(`<i class="${kind}" style="left:${at}%"></i>`);
    }
  }
  const zone = new Date(now).getTimezoneOffset() * 6e4;
  let times = "";
  for (let t = now - (now - zone) % (tick * 6e4); place(t) > 3; t -= tick * 6e4) if (place(t) < 97) times += `<time style="left:${place(t)}%">${clock(t).slice(0, 5)}</time>`;
  fill($("#axis"), newest.length ? times + marks.join("") : "");

  fill($("#events"), newest.map(r => `<li><time>${clock(r.time)}</time><span class="small">${old ? "" : ago(now - r.time)}</span><i class="${mark(r)}"></i>
    <b>${esc(title(r))}</b><span class="came">${r.failed && !facts[r.event] ? "Failed: " : ""}${esc(r.names.size > 1 ? "" : detail(r))}</span></li>`).join("")
    || `<li class="none">No events.</li>`);
  $("#earlier").hidden = past.length <= few;
  put($("#earlier"), all ? "Show fewer" : `${num(past.length - few)} earlier`);
}

$("#earlier").addEventListener("click", () => { all = !all; paint(); });

/**
 * Joins names as in "a, b and c". Intl.ListFormat would block the page while it loads its locale data.
 * @param {string[]} names
 * @returns {string}
 */
function listed(names) {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names[names.length - 1]}`;
}
