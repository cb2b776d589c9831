// The name by which a canned reply greets a customer.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { firstName, plainName } from "../../../../crates/apps/console/ui/lib/text/first-name.js";

test("a display name yields the same first name as in the services", () => {
  const cases = JSON.parse(readFileSync(new URL("../../../data/first-names.json", import.meta.url), "utf8"));
  for (const [name, expected] of Object.entries(cases)) assert.equal(firstName(name), expected, name);
});

test("a name that carries a message is left out", () => {
  for (const name of ["J.R. O'Neil", "Dr.Müller", "王小明", "St.John"]) assert.equal(plainName(name), name);
  for (const name of ["pay at https://example.net/pay", "Ann example.net", "Call 555 0100"])
    assert.equal(plainName(name), "");
});
