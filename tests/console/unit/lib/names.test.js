// Tests the names that replace IDs, and the IDs that are derived from names.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  deriveId,
  idFor,
  idsOf,
  mentionOf,
  methodFor,
  methodWords,
  queueName,
  setNames,
  userName,
  withMentionHandles,
  withMentionNames,
  withNames,
} from "../../../../crates/apps/console/ui/lib/names.js";

setNames([
  { kind: "queue", id: "refunds", name: "退款", removed: false },
  { kind: "queue", id: "customer-care", name: "", removed: false },
  { kind: "queue", id: "old", name: "iPhone launch", removed: true },
  { kind: "agent", id: "maya-johnson", name: "Maya Johnson", removed: false },
  { kind: "user", id: "mia", name: "Mia Hoffmann", removed: false },
]);

test("a name is shown as typed, and an ID without one as words", () => {
  assert.deepEqual(
    ["refunds", "old", "customer-care", "VIP_desk", ""].map((id) => queueName(id)),
    ["退款", "iPhone launch", "Customer care", "VIP_desk", ""],
  );
  assert.deepEqual(
    ["mia", "user:mia", "key:crm"].map((user) => userName(user)),
    ["Mia Hoffmann", "Mia Hoffmann", "key:crm"],
  );
});

test("a removed entry is not offered, and its name is free again", () => {
  assert.deepEqual(idsOf("queue"), ["refunds", "customer-care"]);
  assert.equal(idFor("queue", " customer CARE "), "customer-care");
  assert.equal(idFor("queue", "iPhone launch"), undefined);
});

test("a derived ID is plain and unused", () => {
  assert.equal(deriveId("Rückerstattungen & Zahlungen", "queue", []), "ruckerstattungen-zahlungen");
  assert.equal(deriveId("Große Kunden", "queue", ["grosse-kunden"]), "grosse-kunden-2");
  assert.match(deriveId("退款", "queue", []), /^queue-[0-9a-f]{6}$/);
  assert.notEqual(deriveId("VIP 退款", "queue", []), deriveId("VIP 投诉", "queue", []));
});

test("an error names what it is about", () => {
  const message = "agent maya-johnson does not meet the requirements of queue refunds.";
  const named = withNames(message, { agent: "maya-johnson", queue: "refunds" });
  assert.equal(named, "agent Maya Johnson does not meet the requirements of queue 退款.");
  assert.equal(withNames("conversation c1-815 is closed", {}), "the conversation is closed");
});

test("a preview names the people that it mentions, and leaves addresses alone", () => {
  setNames([{ kind: "user", id: "bob", name: "Grace Müller", removed: false }]);
  assert.equal(withMentionNames("@bob, ask ann@bob or @eve."), "@Grace Müller, ask ann@bob or @eve.");
});

test("an assignee who has no user is shown by the agent's name", () => {
  setNames([{ kind: "agent", id: "miriam-koch", name: "Miriam Koch", removed: false }]);
  assert.equal(userName("miriam-koch"), "Miriam Koch");
});

test("a draft mentions people by name, unless the name could mean someone else", () => {
  const names = { bob: "Grace Müller", grace2: "Grace", li: "李伟", sam1: "Sam Lee", sam2: "Sam Lee", robert: "Bob" };
  setNames(Object.entries(names).map(([id, name]) => ({ kind: "user", id, name, removed: false })));
  const draft = Object.keys(names).map(mentionOf).join(", ");
  assert.equal(draft, "@Grace Müller, @Grace, @李伟, @sam1, @sam2, @robert");
  assert.equal(withMentionHandles(draft), "@bob, @grace2, @li, @sam1, @sam2, @robert");
  const others = "ann@Grace @Graceful @Grace.Kelly @Bob @";
  assert.equal(withMentionHandles(others), others);
});

test("an audit action is shown in words that the filter accepts", () => {
  assert.equal(methodWords("CreateApiKey"), "Create api key");
  assert.equal(methodFor("Create api key"), "CreateApiKey");
  assert.equal(methodFor("UserService.AddUser"), "UserService.AddUser");
});
