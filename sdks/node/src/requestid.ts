// Generated request IDs. sdks/DESIGN.md has their format.
import { randomBytes } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";

const runLength = 0x10000;
const runPauseMs = 60_000;
let run = "";
/** All of an ID but its count. */
let prefix = "";
let next = runLength;
let usedAt = 0;

/**
 * The IDs of a run count up, so that the stores can tell whether they may have evicted one. A copy of
 * this process that starts from a snapshot has the same run and count, but draws another salt.
 */
export function newRequestId(): string {
  const now = Date.now(); // The monotonic clock may stand still in a snapshot.
  if (next === runLength || now - usedAt > runPauseMs) {
    const digits = (kernelRandom(3).readUIntBE(0, 3) >> 1).toString(16).padStart(6, "0");
    run = `${digits.slice(0, 4)}-${digits.slice(4)}`;
    next = 0;
  }
  // No copy starts within a millisecond, so that is fresh enough.
  if (now !== usedAt || next === 0) {
    const salt = kernelRandom(5).toString("hex");
    prefix = ["e55e951d-007a-9", salt.slice(0, 3), "-", run, salt.slice(4)].join(""); // This makes a flat string.
  }
  usedAt = now;
  return prefix + (next++).toString(16).padStart(4, "0");
}

/** Another process may be ahead in that run, so that the stores would refuse the next IDs too. */
export function endRunOf(expiredId: string | undefined): void {
  if (expiredId?.slice(19, 26) === run) next = runLength;
}

let hasDevice = process.platform !== "win32";

/** The generator of node:crypto keeps its state in the process, so copies of it may draw the same bytes. */
function kernelRandom(length: number): Buffer {
  if (!hasDevice) return randomBytes(length);
  let device: number | undefined;
  try {
    const bytes = Buffer.alloc(length);
    device = openSync("/dev/urandom", "r");
    if (readSync(device, bytes) === length) return bytes;
  } catch (error) {
    hasDevice = (error as { code?: string }).code === "EMFILE";
  } finally {
    if (device !== undefined) closeSync(device);
  }
  return randomBytes(length);
}
