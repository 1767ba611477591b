// @ts-check
// Logging in and out. The node gives a cookie for a token, and the page forgets the token.

const dialog = /** @type {HTMLDialogElement} */ (document.querySelector("#login"));
const reason = /** @type {HTMLElement} */ (dialog.querySelector("p"));
const input = /** @type {HTMLInputElement} */ (dialog.querySelector("input"));
const button = /** @type {HTMLButtonElement} */ (document.querySelector("#account"));

/** @type {Promise<boolean> | undefined} The open dialog, which all waiting requests share. */
let asking;
let declined = false, rejected = false;

/**
 * @param {string} path
 * @param {object} body
 * @returns {Promise<boolean>}
 */
async function post(path, body) {
  const answer = await fetch(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
  return answer.ok;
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
  reason.textContent = rejected ? "That token matches no user." : why;
  reason.classList.toggle("wrong", rejected);
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise(done => dialog.addEventListener("close", done, { once: true }));
  const token = input.value.trim();
  input.value = "";
  declined = dialog.returnValue !== "login";
  try {
    const accepted = !declined && await post("v1/login", { token });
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

button.addEventListener("click", async () => {
  // Reloading discards everything that the user was allowed to see.
  if (declined || await post("v1/logout", {}).catch(() => false)) location.reload();
});
