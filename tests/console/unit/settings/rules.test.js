// Tests the conversion between the actions of a rule and the rows of its form.

import assert from "node:assert/strict";
import { test } from "node:test";

import { fillReply, toActions, toRows } from "../../../../crates/apps/console/ui/settings/rules/model.js";

test("the form keeps every action, including those that clear a value", () => {
  const actions = {
    reply: "Hello",
    notify: ["sam"],
    notifyAssignee: true,
    snoozeMinutes: 90,
    changes: { assignee: "", customerLevel: "", addTags: ["a", "b"], fields: { cabin: "" } },
  };
  const { changes, ...saved } = toActions(toRows(actions));
  for (const name of ["reply", "notify", "notifyAssignee", "snoozeMinutes"])
    assert.deepEqual(saved[name], actions[name]);
  for (const [name, value] of Object.entries(actions.changes)) assert.deepEqual(changes[name], value);
  assert.equal(changes.status, undefined);
});

test("a greeting reads well without a name", () => {
  assert.equal(fillReply("Hello {{customer.name}}, hi", { "customer.name": "" }), "Hello, hi");
  assert.equal(fillReply("Hello {{ customer.name }}, hi", { "customer.name": "Ann" }), "Hello Ann, hi");
});
