// The frame: which view is shown, and the one question a second that feeds them all.
import { compareNames } from "./brief.js";
import { $, $$, api, cluster, cmd, development, hasChat, needsLogin, operand, put, shellWord, sleep, visible } from "./lib.js";
import * as account from "./account.js";
import * as admin from "./admin.js";
import * as events from "./events.js";
import * as key from "./key.js";
import * as overview from "./overview.js";
import * as plots from "./plots.js";
import * as top from "./top.js";
import * as trial from "./try.js";

const every = 1000;         // between two looks at the cluster
const staleAfter = 4000;    // without an answer

let view = "";

// The demonstration allocates real numbers, so only seqsvr dev offers it.
$('nav a[href="#try"]').hidden = !development;

/**
 * Decodes a part of the address. A part that was typed by hand may have a percent sign that escapes nothing.
 * @param {string} part
 */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function route() {
  const [want, space = "", ...name] = location.hash.slice(1).split("/").map(decode);
  view = ["overview", "top", "key"].includes(want) || (want === "try" && development) ? want : document.documentElement.dataset.first;
  for (const s of $$("main > section")) s.hidden = s.id !== "view-" + view;
  for (const a of $$("nav a")) a.hash === "#" + view ? a.setAttribute("aria-current", "page") : a.removeAttribute("aria-current");
  if (view !== "key") key.close();
  else if (name.length) key.open(name.join("/"), space);
  else key.open(space);      // a single part is a key without its space
  refreshKey();
  if (view === "top") top.refresh();
  if (view === "try") trial.refresh();
  document.title = { overview: "seqsvr", top: "Top · seqsvr", key: `${visible(key.shown()?.name ?? "Key")} · seqsvr`, try: "Try it · seqsvr" }[view];
  paint();
}

async function refreshKey() {
  if (view !== "key") return;
  await key.refresh();
  paint();
}

// paintPulse says "Live" only while both the status and the key that is shown are current.
function paintPulse() {
  const k = key.shown(), stale = cluster.stale || key.isStale(), at = Math.min(cluster.at, k ? k.at ?? 0 : Infinity);
  const failed = cluster.refusal || k?.failure;
  document.documentElement.classList.toggle("stale", stale && !!(at || failed || cluster.stale));
  put($("#pulse"), !at ? failed ? "No data" : "Connecting" : stale ? `${Math.round((Date.now() - at) / 1000)} s old` : "Live");
}

// age runs beside look, which can wait for hours: for a login, or while the tab is hidden.
function age() {
  if (document.hidden) return;
  cluster.stale ||= cluster.at > 0 && Date.now() - cluster.at > staleAfter + every;
  if (cluster.stale || view === "key") paint();
  refreshKey();
}

function paint() {
  paintPulse();
  account.paint(needsLogin() ? undefined : cluster.status?.session_user);
  put($("#cluster"), cluster.status?.cluster ?? "");
  if (view === "overview") { overview.paint(); events.paint(); plots.paint(); }
  if (view === "top") top.paint();
  if (view === "key") key.paint();
  if (view === "try") trial.drawService();
  const k = key.shown();
  const same = { overview: "seqctl status", top: "seqctl top", key: k && `seqctl ${k.space === "uid" ? "" : `--space ${shellWord(k.space)} `}route ${operand(k.name)}`, try: trial.space && `seqctl --space ${trial.space} alloc ${trial.conversation}` }[view];
  const html = same ? `<span>Equivalent command</span>${cmd(same)}${view === "try" ? `<a href="#key/${trial.space}/${trial.conversation}">Key details</a>` : ""}` : "";
  if ($("#same").filled !== html) { $("#same").filled = html; $("#same").innerHTML = html; }
}

async function look() {
  for (;;) {
    if (!document.hidden) {
      try {
        const status = await api("v1/status", undefined, staleAfter);
        const knewChat = hasChat();
        status.sets.sort((x, y) => compareNames(x.name, y.name));
        Object.assign(cluster, { status, at: Date.now(), stale: false, refusal: null });
        if (view === "key" && hasChat() && !knewChat) key.chooseSpaceAgain();
        if (view === "overview") { events.refresh(); plots.refresh(); }
        if (view === "top") top.refresh();
        if (view === "try") trial.refresh();
      } catch (e) {
        cluster.refusal = e.kind ? e : null;
        cluster.stale = Date.now() - cluster.at > staleAfter;
      }
      paint();
    }
    await sleep(every);
  }
}

/**
 * Copies a command. Without TLS, a browser offers its clipboard only on loopback, so the command is then selected instead.
 * @param {HTMLButtonElement} button
 * @param {string} command
 */
async function copyCommand(button, command) {
  try {
    await navigator.clipboard.writeText(command);
    put(button, "Copied");
  } catch {
    getSelection().selectAllChildren(button.previousElementSibling);
    put(button, "Selected");
  }
  setTimeout(put, 1500, button, "Copy");
}

document.addEventListener("click", e => {
  const b = e.target.closest("button"), { copy, node, rebalance, abort } = b?.dataset ?? {};
  if (copy) copyCommand(b, copy);
  if (node) b.textContent.startsWith("Undrain") ? admin.undrain(node) : admin.drain(node);
  if (rebalance) admin.rebalance(rebalance);
  if (abort) admin.abort(abort);
});
$("#find").addEventListener("submit", e => {
  e.preventDefault();
  const hash = "#key/" + [$("#space").value.trim(), $("#q").value.toWellFormed()].map(encodeURIComponent).join("/");
  if (location.hash === hash) route(); else location.hash = hash;
});
// A browser may forbid storage. The theme then lasts until the next reload.
try { document.documentElement.style.colorScheme = localStorage.getItem("theme") ?? ""; } catch { /* see above */ }
$("#theme").addEventListener("click", () => {
  const root = document.documentElement.style, dark = (root.colorScheme || (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light")) === "dark";
  root.colorScheme = dark ? "light" : "dark";
  try { localStorage.setItem("theme", root.colorScheme); } catch { /* see above */ }
});
document.addEventListener("keydown", e => {
  if (e.key !== "/" || e.target.matches("input") || $("#ask").open) return;
  e.preventDefault();
  if (view !== "key") { history.pushState(null, "", "#key"); route(); }      // at once: it fills the field in
  setTimeout(() => $("#q").select());
});
addEventListener("hashchange", route);
// A Set that was closed has not been painted. That waits until after the next frame, which may have to lay out many Sets that have just opened.
let opened = 0;
$("#sets").addEventListener("toggle", () => {
  opened ||= requestAnimationFrame(async () => {
    await sleep(0);
    opened = 0;
    overview.paint();
  });
}, true);

// The first view is built in its own task, because evaluating the modules is already a long one.
setTimeout(() => {
  route();
  look();
  setInterval(age, every);
  document.addEventListener("visibilitychange", age);
});
