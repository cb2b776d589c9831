// Tests the parsing of pasted email addresses.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  isAddress,
  parseAddresses,
  parsePeople,
  typedCustomer,
} from "../../../../crates/apps/console/ui/lib/text/addresses.js";
import { mailboxesAmong } from "../../../../crates/apps/console/ui/settings/people/addresses.js";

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

const BOB = "bob@x.test";
const ANN = "ann@x.test";

test("each way to write one recipient is one recipient", () => {
  for (const text of [
    "Roe, Bob <bob@x.test>",
    "Roe, Bob J. (Sales, EMEA) <Bob@X.test>;",
    "Roe, Bob, Jr. <bob@x.test>",
    "Roe, Bob, Dr. <bob@x.test>",
    "Roe, Bob | Acme <bob@x.test>",
    "Roe, Bob - Sales/EMEA <bob@x.test>",
    "Roe, Bob (bob@x.test)",
    "van der Roe, Bob <bob@x.test>",
    "Roe, Bob\tbob@x.test",
    '"Roe; Bob \\"B\\" <ann@x.test>" <bob@x.test>',
    "'Roe, Bob' <bob@x.test>",
    "“Roe, Bob” <bob@x.test>",
    "O'Roe, Bob <bob@x.test>",
    "'bob@x.test'",
    "bob@x.test <bob@x.test>",
    "bob@x.test (Roe, Bob)",
    "Bob Roe (bob@x.test)",
    "Bob Roe bob@x.test",
    "mailto:bob@x.test?subject=Hello",
    "Bob <mailto:bob@x.test>",
    "Roe, Bob <bob@x.test<mailto:bob@x.test>>",
    "Bob Roe [mailto:bob@x.test]",
    "To: Roe, Bob <bob@x.test>",
    "罗，鲍勃＜ｂｏｂ＠ｘ。ｔｅｓｔ＞；",
    "\u202abob@x.test\u200b.",
  ])
    assert.deepEqual(parseAddresses(text), [BOB], text);
});

test("each way to write a list keeps every recipient", () => {
  for (const text of [
    "Roe, Bob <bob@x.test>; Berg, Ann <ann@x.test>",
    "Roe, Bob <bob@x.test>, Berg, Ann <ann@x.test>",
    "bob@x.test, Berg, Ann <ann@x.test>",
    "Bob <bob@x.test> Ann <ann@x.test>",
    "bob@x.test\r\nann@x.test\r\n",
    "bob@x.test ann@x.test bob@x.test",
    "bob@x.test、ann@x.test",
    "mailto:bob@x.test,ann@x.test",
    "Team: bob@x.test, ann@x.test;",
  ])
    assert.deepEqual(parseAddresses(text), [BOB, ANN], text);
});

test("what is neither an address nor its name is returned as an error", () => {
  for (const [text, valid] of [
    ["Ann Berg, Bob Roe <bob@x.test>", [BOB]],
    ["Ann; Bob <bob@x.test>", [BOB]],
    ["ann, bob@x.test", [BOB]],
    ["ann.x.test, Bob <bob@x.test>", [BOB]],
    ["bob@x.test ann", [BOB]],
    ["ann smith@x.test", []],
    ["ann@x.test <bob@x.test>", []],
    ["Bob <bob@x.test", []],
    ["Bob <bob>", []],
    ['"Bob <bob@x.test>', []],
    ["mailto:bob@x.test?cc=ann@x.test", []],
    ["bob@x", []],
    ["bob@@x.test", []],
    ["bob@x..test", []],
    ["https://x.test/@bob", []],
    ["(Bob)", []],
  ]) {
    const parsed = parseAddresses(text);
    assert.deepEqual(parsed.filter(isAddress), valid, text);
    assert.equal(parsed.length, valid.length + 1, text);
  }
});

test("a typed ID loses its full-width forms, but does not become a similar ID", () => {
  assert.equal(typedCustomer(" ｊｏ＠example。org"), "jo@example.org");
  assert.equal(typedCustomer("＋８６ 138\u20110013 8000"), "+86 138-0013 8000");
  for (const id of ["jº@example.org", "ＡＢＣ１２３"]) assert.equal(typedCustomer(id), id);
  assert.deepEqual(parseAddresses("Jº@example.org, Иван@example.org"), ["jº@example.org", "Иван@example.org"]);
});
