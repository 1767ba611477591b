// Checks of arguments that could spoil a request shared with other callers. The servers check the rest.
import { RefusedError } from "./errors.js";
import type { Integer, Key } from "./types.js";

export const maxNumber = 2n ** 63n - 1n;
const maxTextBytes = 4096;
/** Nodes refuse names above 128 bytes. Above this size they also shorten the key in their errors. */
const maxKeyBytes = 256;
const maxTimerDelay = 2 ** 31 - 1;

export function invalid(message: string): RefusedError {
  return new RefusedError("invalid_argument", message);
}

export function checkText(what: string, text: unknown, maxBytes = maxTextBytes): string {
  if (typeof text !== "string") throw invalid(`${what} has the type ${typeof text}: want a string`);
  const bytes = Buffer.byteLength(text);
  if (bytes === 0) throw invalid(`${what} is empty`);
  if (bytes > maxBytes) throw invalid(`${what} is too long: it has ${bytes} bytes`);
  if (!text.isWellFormed()) throw invalid(`${what} has an unpaired surrogate: want valid Unicode`);
  return text;
}

export function checkKey(key: Key): string {
  if (typeof key === "number" && !Number.isSafeInteger(key)) {
    throw invalid(`the key ${key} is not a safe integer: give it as a bigint or a string`);
  }
  const text = typeof key === "number" || typeof key === "bigint" ? String(key) : key;
  return checkText("the key (1 to 128 bytes)", text, maxKeyBytes);
}

export function checkNumber(what: string, given: Integer): bigint {
  const value = typeof given === "string" && /^\d{1,32}$/.test(given) ? BigInt(given) : given;
  const exact = typeof value === "bigint" || (typeof value === "number" && Number.isSafeInteger(value));
  if (!exact || value < 0 || value > maxNumber) {
    throw invalid(`${what} is invalid: want an integer from 0 to 2^63-1, as a bigint or a decimal string above 2^53`);
  }
  return BigInt(value);
}

export function checkCount(count: number): number {
  if (!Number.isInteger(count) || count < 1 || count >= 2 ** 32) {
    throw invalid("count is invalid: want an integer from 1 to the server's limit");
  }
  return count;
}

export function checkDuration(what: string, ms: number): number {
  if (typeof ms !== "number" || !(ms > 0)) throw invalid(`${what} is invalid: want milliseconds above 0`);
  return Math.min(ms, maxTimerDelay);
}

/** A string is iterable too, and would be taken for a list of one-character keys. */
export function checkList<T>(keys: Iterable<T>): T[] {
  if (typeof keys !== "object") throw invalid("the keys are not a list: put a single key in an array");
  return [...keys];
}

/** Under one request ID, a key's second entry would count as a retry of its first. */
export function checkDistinct(keys: Key[]): void {
  const seen = new Set<string>();
  for (const key of keys.map(String)) {
    if (seen.has(key)) {
      const name = JSON.stringify(key.slice(0, 160));
      throw invalid(
        `key ${name} appears twice with one request ID: list it once, or make a call with its own ID for each`,
      );
    }
    seen.add(key);
  }
}

/** JavaScript ignores a misspelled or misplaced option, and an ignored request ID would allocate twice. */
export function checkOptions<T>(options: T, names: readonly string[]): T {
  if (Object.prototype.toString.call(options) !== "[object Object]") {
    throw invalid(`the options are not an object: want { ${names.join(", ")} }`);
  }
  for (const name in options) {
    if (!names.includes(name)) throw invalid(`there is no option ${JSON.stringify(name)}: want ${names.join(", ")}`);
  }
  return options;
}
