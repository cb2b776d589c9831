// Tests the parsing of pasted email addresses.

import assert from "node:assert/strict";
import { test } from "node:test";

import { mailboxesAmong, parsePeople } from "../../../crates/apps/console/ui/settings/people/addresses.js";

test("addresses are read from a mail header, a spreadsheet and a Chinese keyboard", () => {
  const text =
    '"Miller, Grace" <grace@example.com>; a@example.com b@example.com\nLi Wei\tli@example.cn，o\'neil@example.ie,\n';
  assert.deepEqual(parsePeople(text), {
    people: [
      { email: "grace@example.com", displayName: "Miller, Grace" },
      { email: "a@example.com", displayName: "" },
      { email: "b@example.com", displayName: "" },
      { email: "li@example.cn", displayName: "Li Wei" },
      { email: "o'neil@example.ie", displayName: "" },
    ],
    invalid: [],
  });
});

test("a mistyped address is reported instead of being dropped", () => {
  assert.deepEqual(parsePeople("grace@example.com, li.example.com, mia@example").invalid, [
    "li.example.com",
    "mia@example",
  ]);
});

test("a support mailbox is recognized among the invited, in any case", () => {
  const { people } = parsePeople("grace@example.com, HELP@example.com");
  const channels = [{ publicAddress: "Help@example.com" }, { publicAddress: "" }];
  assert.deepEqual(mailboxesAmong(people, channels), ["help@example.com"]);
});
