import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Budget } from "../dist/src/budget.js";
import { Limit } from "../dist/src/limit.js";

const traces = JSON.parse(readFileSync(`${import.meta.dirname}/../../conformance/flow.json`, "utf8"));

test("the limit follows the shared traces", () => {
  assert.ok(traces.window.length > 0);
  for (const { name, steps } of traces.window) {
    const limit = new Limit();
    for (const step of steps) {
      const { at, sent, keys, reports = false, full = false, in_flight: inFlight } = step;
      const events = {
        answer: () => limit.answered(at, { sent, keys, congested: reports, full }, inFlight),
        review: () => limit.review(at, step.lag, inFlight),
        refusal: () => limit.refused(at, sent, inFlight),
        miss: () => (limit.missed = at),
      };
      events[step.event]();
      assert.deepEqual([limit.keys, limit.congested(at)], [step.limit, step.congested], `${name}, at ${at}`);
      assert.equal(limit.silent(at), step.silent ?? false, `${name}, at ${at}`);
    }
  }
});

test("the budget follows the shared traces", () => {
  assert.ok(traces.budget.length > 0);
  for (const { name, steps } of traces.budget) {
    const budget = new Budget();
    for (const { event, at, times = 100, granted = 0 } of steps) {
      const events = {
        spend: () => budget.spend(at),
        spend_spare: () => budget.spendSpare(at),
        earn: () => budget.earn(),
        freeze: () => budget.freeze(at),
        thaw: () => budget.thaw(),
      };
      assert.equal(Array.from({ length: times }).filter(events[event]).length, granted, `${name}, at ${at}`);
    }
  }
});
