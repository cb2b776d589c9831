// Tests how the words of an intake rule are stored and shown.

import assert from "node:assert/strict";
import { test } from "node:test";

import { shownKeyword, storedKeyword } from "../../../../crates/apps/console/ui/settings/routing/keywords.js";

test("a typed word is a prefix, unless it is in quotes", () => {
  const typed = ["refund", "refund*", '"bill"', "„Abo“", "退款"];
  assert.deepEqual(typed.map(storedKeyword), ["refund*", "refund*", "bill", "Abo", "退款"]);
});

test("saving a form again keeps the meaning of each word, and shows no star", () => {
  const stored = ["refund*", "bill", "退款", "c++"];
  assert.deepEqual(stored.map(shownKeyword), ["refund", '"bill"', "退款", "c++"]);
  assert.deepEqual(stored.map(shownKeyword).map(storedKeyword), stored);
});
