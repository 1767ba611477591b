// What changes the cluster. Each asks first: what it leads to, what it costs, and its command.
import { $, api, clock, cluster, cmd, esc, operand, put } from "./lib.js";
import { bar } from "./bar.js";

const ask = $("#ask");

function afterwards(set, open) {
  const each = Math.floor(set.sections / open.length), rest = set.sections % open.length;
  const rows = open.map((n, i) => {
    const has = each + (i < rest);
    return `<li><b>${esc(n.id)}</b>${bar(has, Math.max(0, has - n.sections), set.sections)}<span>${has}</span></li>`;
  });
  return `<ul class="after" aria-label="Sections afterwards">${rows.slice(0, 8).join("")}</ul>${rows.length > 8 ? `<p class="small">and ${rows.length - 8} more nodes</p>` : ""}
    <p>No number is lost and no call fails. Each section pauses for a few milliseconds.</p>`;
}

function question(q) {
  ask.innerHTML = `<form method="dialog"><h2 id="ask-title">${esc(q.title)}</h2><p>${esc(q.text)}</p>
    ${q.open ? afterwards(q.set, q.open) : ""}${q.risk ? `<p class="risk">${esc(q.risk)}</p>` : ""}
    ${cmd(q.cmd)}${q.cmdNote ? `<p class="small">${esc(q.cmdNote)}</p>` : ""}<div class="acts"><button class="btn">Cancel</button><button class="btn main" value="yes">${esc(q.go)}</button></div></form>`;
  ask.returnValue = "";
  ask.showModal();
  return new Promise(done => ask.addEventListener("close", () => done(ask.returnValue === "yes"), { once: true }));
}

// tell shows what came of it where the user is looking.
function tell(text) {
  for (const el of [$("#done"), $("#say")].filter(el => !el.closest("section").hidden)) {
    put(el, text);
    el.scrollIntoView({ block: "nearest" });
  }
}

async function carryOut(path, body, done) {
  try {
    tell(`${path[0].toUpperCase() + path.slice(1)} in progress …`);
    const text = done(await api("v1/admin/" + path, body, 60e3));
    tell(`${clock(Date.now())}  ${text}`);      // it may not be so any more when it is read
  } catch (e) {
    tell(e.status === 403 ? `${e.message}.` : e.remedy ? `${e.message}: ${e.remedy}.` : "No answer: it may or may not have been done.");
  }
}

/** Reports whether the buttons that change the cluster are of no use at present. */
export const cannotOperate = () => cluster.stale || !!cluster.status?.read_only;

export const takes = n => !["draining", "drained", "leaving", "silent", "unknown"].includes(n.state);
const names = nodes => nodes.length > 3 ? `${nodes.length} other nodes` : nodes.map(n => n.id).join(" and ");

export async function drain(id) {
  const set = cluster.status.sets.find(s => s.allocs.some(n => n.id === id)), node = set.allocs.find(n => n.id === id);
  const open = set.allocs.filter(n => n !== node && takes(n));
  if (await question({
    set, open, title: `Drain ${id}?`, text: `Its ${node.sections} sections move to ${names(open)}. It gets none back until you undrain it.`, cmd: `seqctl drain ${operand(id)}`, go: `Drain ${id}`,
  })) await carryOut("drain", { node: id }, r => `${id} is drained: ${r.moved} sections moved in ${r.ms} ms, ${r.lost ? r.lost + " of them with gaps" : "no number lost"}.`);
}

export async function undrain(id) {
  const set = cluster.status.sets.find(s => s.allocs.some(n => n.id === id)), node = set.allocs.find(n => n.id === id);
  if (await question({
    set, open: set.allocs.filter(n => n === node || takes(n)), title: `Undrain ${id}?`, text: "It gradually regains its share of the sections.", cmd: `seqctl undrain ${operand(id)}`, go: `Undrain ${id}`,
  })) await carryOut("undrain", { node: id }, () => `${id} takes sections again.`);
}

export async function rebalance(name) {
  const set = cluster.status.sets.find(s => s.name === name);
  if (await question({
    set, open: set.allocs.filter(takes), title: `Rebalance Set ${name}?`, text: "Every node gets its share now, including nodes excluded after repeated failures.",
    risk: set.allocs.some(n => n.state === "idle") && "If such a node fails again, its active keys skip their reserved ranges.", cmd: "seqctl rebalance", go: "Rebalance",
    cmdNote: cluster.status.sets.length > 1 && `The command rebalances every Set. The button rebalances only ${name}.`,
  })) await carryOut("rebalance", { set: name }, r => r.moves ? `${r.moves} sections are moving.` : "Nothing to move: the sections are balanced.");
}

export async function abort(id) {
  if (await question({
    title: `Abort move ${id}?`, text: "The current chunk is rolled back. Completed chunks stay in the target Set.", cmd: `seqctl set abort ${operand(id)}`, go: "Abort",
  })) await carryOut("abort", { id }, () => `Move ${id} is aborting.`);
}
