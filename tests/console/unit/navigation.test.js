// The rail's groups, and what the palette finds.

import assert from "node:assert/strict";
import { test } from "node:test";

import { groupsOf } from "../../../crates/apps/console/ui/app/navigation.js";
import { isDate, matching, period, ticketQuery, toQuery } from "../../../crates/apps/console/ui/search/query.js";

test("a group has only the screens that the user may open", () => {
  const groups = groupsOf(["incidents", "quality", "inbox", "search"]);
  assert.deepEqual(
    groups.map(({ name, screens }) => [name, screens]),
    [
      ["inbox", ["inbox"]],
      ["insights", ["quality", "incidents"]],
    ],
  );
});

test("labels match regardless of case, accents and word order, and a matching start comes first", () => {
  const entries = ["Send and resolve", "Résolve", "Snooze"].map((label) => ({ label }));
  const labels = (query) => matching(entries, query).map(({ label }) => label);
  assert.deepEqual(labels("RES"), ["Résolve", "Send and resolve"]);
  assert.deepEqual(labels("resolve send"), ["Send and resolve"]);
  assert.equal(labels("").length, 3);
});

test("a query fits the services' limit, and a ticket's number loses its sign", () => {
  assert.equal(toQuery(` ${"行".repeat(50)}`), "行".repeat(42));
  assert.equal(ticketQuery("#1042"), "1042");
  assert.equal(ticketQuery("#refund"), "#refund");
});

test("a keyword finds an entry, after the entries whose label matches", () => {
  const entries = [{ label: "Opening hours", keywords: "schedule holidays" }, { label: "My schedule" }];
  assert.deepEqual(matching(entries, "Schedule"), entries.toReversed());
});

test("a period includes both of its days, and a date before 1970 is still a limit", () => {
  const day = (date) => new Date(`${date}T00:00`).getTime();
  assert.deepEqual(period("2026-03-29", "2026-03-31"), {
    fromWallMs: day("2026-03-29"),
    beforeWallMs: day("2026-04-01"),
  });
  assert.deepEqual(period("", ""), { fromWallMs: 0, beforeWallMs: 0 });
  assert.deepEqual(period("0002-01-01", "0020-01-01"), { fromWallMs: 0, beforeWallMs: 1 });
  assert.deepEqual(["2026-03-29", "2026-13-01", "yesterday"].map(isDate), [true, false, false]);
});
