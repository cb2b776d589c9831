// The inbox's list, and changes to its tickets.

import assert from "node:assert/strict";
import { test } from "node:test";

import { applyUpdates, holdStill } from "../../../../crates/apps/console/ui/inbox/list/model.js";
import { isContested } from "../../../../crates/apps/console/ui/inbox/ticket/conflicts.js";
import { snoozeTimes } from "../../../../crates/apps/console/ui/inbox/ticket/snooze.js";

const ticket = (number, rest = {}) => ({
  ticketId: `T${number}`,
  createdWallMs: String(number),
  updatedWallMs: String(number),
  status: "TICKET_STATUS_OPEN",
  lastSequence: 2,
  live: false,
  tags: [],
  fields: {},
  ...rest,
});
const update = (changed, viewIds = ["mine"]) => ({ ticketId: changed.ticketId, ticket: changed, viewIds });

function idsAfter(updates, { hasMore = false, ...selection } = {}) {
  const listing = { tickets: [ticket(2), ticket(4)], hasMore, missingCells: [] };
  const applied = applyUpdates(listing, updates, {
    viewId: "mine",
    filter: {},
    order: "oldest",
    limit: 3,
    ...selection,
  });
  return applied.tickets.map(({ ticketId }) => ticketId).join();
}

test("pushed tickets enter and leave a view in order", () => {
  assert.equal(idsAfter([update(ticket(3)), update(ticket(2), ["pending"])]), "T3,T4");
  assert.equal(idsAfter([{ ticketId: "T4", viewIds: [] }]), "T2");
  assert.equal(idsAfter([update(ticket(9, { sla: { dueWallMs: "5" } }))], { order: "due" }), "T9,T2,T4");
});

test("a list grows neither past its limit nor past tickets that it has not loaded", () => {
  assert.equal(idsAfter([update(ticket(1)), update(ticket(3))]), "T1,T2,T3");
  assert.equal(idsAfter([update(ticket(5))], { hasMore: true }), "T2,T4");
});

test("a filter, a search and an outdated update keep a ticket out", () => {
  assert.equal(idsAfter([update(ticket(3))], { filter: { tag: "refund" } }), "T2,T4");
  assert.equal(idsAfter([update(ticket(3)), update(ticket(2), [])], { isSearch: true }), "T2,T4");
  assert.equal(idsAfter([update(ticket(2, { lastSequence: 1 }), [])]), "T2,T4");
});

test("rows keep their places while the list is in use", () => {
  const row = (number, rest) => ({ id: `T${number}`, group: "others", ticket: ticket(number), ...rest });
  const held = holdStill([row(1), row(2)], [row(3), row(2, { id: "c1-7", group: "live" })]);
  assert.deepEqual(
    held.map(({ id, group, isGone }) => [id, group, !!isGone]),
    [
      ["T1", "others", true],
      ["c1-7", "others", false],
      ["T3", "others", false],
    ],
  );
});

test("only a change of the same value is a conflict", () => {
  const current = ticket(1, { priority: "HIGH", fields: { cabin: "First" } });
  const contested = (changes) => isContested(ticket(1), current, [], changes);
  assert.equal(contested({ assignee: "ada" }), false);
  assert.equal(contested({ priority: "HIGH" }), false);
  assert.equal(contested({ priority: "LOW" }), true);
  assert.equal(contested({ fields: { cabin: "" } }), true);
});

test("a ticket is not resolved over a message that the agent has not seen", () => {
  const current = ticket(1, { conversationId: "c1-7" });
  const message = {
    sequence: 3,
    kind: "ENTRY_KIND_COMMENT",
    actorKind: "ACTOR_KIND_CUSTOMER",
    conversationId: "c1-7",
    conversationSequence: "5",
  };
  const contested = (onStream) =>
    isContested(ticket(1), current, [message], { status: "TICKET_STATUS_RESOLVED" }, onStream);
  assert.deepEqual([0, 4, 5].map(contested), [true, true, false]);
});

test("next week is the coming Monday morning, also on a Monday", () => {
  const nextWeek = (day) => new Date(new Map(snoozeTimes(new Date(2027, 0, day, 15).getTime())).get("nextWeek"));
  assert.deepEqual(nextWeek(3), new Date(2027, 0, 4, 9));
  assert.deepEqual(nextWeek(4), new Date(2027, 0, 11, 9));
});
