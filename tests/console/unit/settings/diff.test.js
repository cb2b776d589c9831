// Line differences and three-way merges of the routing configuration.

import assert from "node:assert/strict";
import { test } from "node:test";

import { diffRows, merge } from "../../../../crates/apps/console/ui/settings/routing/diff.js";

/** Turns `abc` into three lines. */
const lines = (letters) => [...letters].map((letter) => `${letter}\n`).join("");
const merged = (base, mine, theirs) =>
  merge(lines(base), lines(mine), lines(theirs), { mine: "mine", theirs: "theirs" });

test("a change has three lines of context, and the line numbers of both texts", () => {
  const rows = diffRows(lines("abcdefghi"), lines("abcdXYfghi"));
  assert.equal(rows.map(({ text }) => text).join(""), "bcdeXYfgh");
  assert.deepEqual(rows.slice(3, 7), [
    { kind: "removed", text: "e", before: 5 },
    { kind: "added", text: "X", after: 5 },
    { kind: "added", text: "Y", after: 6 },
    { kind: "same", text: "f", before: 6, after: 7 },
  ]);
});

test("a gap separates distant changes", () => {
  const rows = diffRows(lines("abcdefghij"), lines("bcdefghi"));
  assert.equal(rows.map(({ kind, text }) => (kind === "gap" ? "…" : text)).join(""), "abcd…ghij");
});

test("line endings are no difference", () => {
  assert.deepEqual(diffRows("a\r\nb", "a\nb\n"), []);
});

test("a merge keeps the changes of both sides, and a shared change once", () => {
  assert.equal(merged("abcde", "XbcZe", "abcZe"), lines("XbcZe"));
  assert.equal(merged("abcde", "Xbcde", "abce"), lines("Xbce"));
});

test("a merge marks different changes to the same line", () => {
  assert.equal(merged("abc", "aXc", "aYc"), "a\n<<<<<<< mine\nX\n=======\nY\n>>>>>>> theirs\nc\n");
});
