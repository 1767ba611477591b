import { randomUUID } from "node:crypto";

const runLength = 0x10000;
let run = "";
let next = runLength;

/**
 * The stores keep IDs with this prefix apart, so that they never push out the application's own.
 * Version 8 promises that the last four digits count up. The stores can then tell that they may
 * have evicted an ID, and refuse it instead of allocating again.
 */
export function newRequestId(): string {
  if (next === runLength) {
    run = `e55e951d-007a-8${randomUUID().slice(15, -4)}`;
    next = 0;
  }
  return run + (next++).toString(16).padStart(4, "0");
}
