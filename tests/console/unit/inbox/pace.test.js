// How often a monitored conversation is read.

import assert from "node:assert/strict";
import { test } from "node:test";

import { pollDelayMs } from "../../../../crates/apps/console/ui/inbox/conversation/pace.js";

test("a quiet or hidden conversation is read six times in 30 seconds, and a lively one every second", () => {
  assert.equal(pollDelayMs(3_000, false), 1_000);
  assert.equal(pollDelayMs(60_000, false), 5_000);
  assert.equal(pollDelayMs(0, true), 5_000);
});
