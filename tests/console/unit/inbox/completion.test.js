// Canned replies and mentions in the composer.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  fillVariables,
  matchReplies,
  mentionedNames,
  triggerAt,
  withinBytes,
} from "../../../../crates/apps/console/ui/inbox/composer/completion.js";

test("a sign starts a completion, except inside an address", () => {
  const atEnd = (text) => triggerAt(text, text.length);
  assert.deepEqual(atEnd("Hello /ref"), { sign: "/", query: "ref", start: 6, end: 10 });
  assert.equal(atEnd("你好@ada").query, "ada");
  assert.equal(atEnd("ada@example"), undefined);
  assert.equal(atEnd("https://example.com/help"), undefined);
});

test("replies whose shortcut starts with the query come first", () => {
  const replies = [
    { shortcut: "money", text: "Your refund" },
    { shortcut: "bye", text: "Goodbye" },
    { shortcut: "no-refund", text: "" },
    { shortcut: "Refund", text: "" },
  ];
  assert.deepEqual(
    matchReplies(replies, "REF").map(({ shortcut }) => shortcut),
    ["Refund", "no-refund", "money"],
  );
});

test("a variable without a value stays in the text", () => {
  const conversation = { customerDisplayName: "", attributes: [{ name: "tier", value: "gold" }] };
  const filled = fillVariables("{{customer.name}} {{ agent.name }} {{attribute.tier}}", conversation, "Ada");
  assert.equal(filled, "{{customer.name}} Ada gold");
});

test("a note mentions each user once, and a mail address is no mention", () => {
  assert.deepEqual(mentionedNames("@Ada, ask @ben.okafor. Not sue@example.com, @ada"), ["ada", "ben.okafor"]);
});

test("a text is cut between characters", () => {
  assert.equal(withinBytes("你好", 5), "你");
});

test("a greeting does without a first name", () => {
  const fill = (text, customerDisplayName) => fillVariables(text, { customerDisplayName, attributes: [] }, "Ada King");
  assert.equal(fill("Hi {{customer.first_name}}, I am {{agent.first_name}}.", "Roe, Bob"), "Hi Bob, I am Ada.");
  assert.equal(fill("Hi {{customer.first_name}},", "bob@x.test"), "Hi,");
  assert.equal(fill("Thank you, <b>{{customer.first_name}}</b>.", ""), "Thank you<b></b>.");
  assert.equal(fill("{{customer.first_name}}，您好！", ""), "您好！");
});
