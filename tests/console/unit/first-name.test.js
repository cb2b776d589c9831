// The name by which a canned reply greets a customer.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { firstName } from "../../../crates/apps/console/ui/lib/first-name.js";

test("a display name yields the same first name as in the services", () => {
  const cases = JSON.parse(readFileSync(new URL("../../data/first-names.json", import.meta.url), "utf8"));
  for (const [name, expected] of Object.entries(cases)) assert.equal(firstName(name), expected, name);
});
