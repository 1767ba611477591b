// @ts-check
// Logging in and out. The node gives a cookie for a token, and the page forgets the token.

const dialog = /** @type {HTMLDialogElement} */ (document.querySelector("#login"));
const reason = /** @type {HTMLElement} */ (dialog.querySelector("p"));
const input = /** @type {HTMLInputElement} */ (dialog.querySelector("input"));
const button = /** @type {HTMLButtonElement} */ (document.querySelector("#account"));

/** @type {Promise<boolean> | undefined} The open dialog, which all waiting requests share. */
let asking;
let declined = false, rejected = false;
/** @type {string | undefined} What the logout before the page's reload has left undone. */
let unfinishedLogout = history.state?.unfinishedLogout;
history.replaceState(null, "");

/**
 * @param {string} path
 * @param {object} body
 * @returns {Promise<Response>}
 */
function post(path, body) {
  return fetch(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body), signal: AbortSignal.timeout(8000) });
}

/**
 * Asks for a token, unless the user has declined to give one.
 * @param {string} why
 * @returns {Promise<boolean>} whether the user is now logged in
 */
export async function logIn(why) {
  if (declined) return false;
  asking ??= ask(why);
  return asking;
}

/**
 * @param {string} why
 * @returns {Promise<boolean>}
 */
async function ask(why) {
  reason.textContent = rejected ? "That token matches no user." : unfinishedLogout ?? why;
  reason.classList.toggle("wrong", rejected);
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise(done => dialog.addEventListener("close", done, { once: true }));
  unfinishedLogout = undefined;
  const token = input.value.trim();
  input.value = "";
  declined = dialog.returnValue !== "login";
  try {
    const accepted = !declined && (await post("v1/login", { token })).ok;
    rejected = !declined && !accepted;
    return accepted;
  } finally {
    asking = undefined;
  }
}

/**
 * Offers to log out, or to log in after the dialog was dismissed.
 * @param {string | undefined} user who is logged in by cookie
 */
export function paint(user) {
  const text = declined ? "Log in" : `Log out ${user}`;
  button.hidden = !declined && !user;
  if (button.textContent !== text) button.textContent = text;
}

/** @returns {Promise<boolean>} whether the node has deleted the cookie, which no script can do */
async function logOut() {
  try {
    const answer = await post("v1/logout", {});
    if (answer.ok) return true;
    if ((await answer.json()).kind !== "logout_not_stored") return false;
    history.replaceState({ unfinishedLogout: "This browser is logged out. The cluster could not store that, so a copy of its cookie may work for up to 12 hours." }, "");
    return true;
  } catch {
    return false;
  }
}

button.addEventListener("click", async () => {
  // Reloading discards everything that the user was allowed to see.
  if (declined || await logOut()) location.reload();
  else /** @type {HTMLDialogElement} */ (document.querySelector("#still-in")).showModal();
});
