// Showing text from customers and colleagues.

import assert from "node:assert/strict";
import { test } from "node:test";

import { MessageText, splitQuote } from "../../../crates/apps/console/ui/components/text.js";

const linksIn = (text) => MessageText({ text }).props.children.flatMap((part) => part.props?.href ?? []);

test("a link ends before the sentence's punctuation", () => {
  assert.deepEqual(linksIn("See https://example.com/a?b=1, or (http://example.org)."), [
    "https://example.com/a?b=1",
    "http://example.org",
  ]);
});

test("a script or a disguised host is no link", () => {
  assert.deepEqual(linksIn("javascript:alert(1) https://bank.example@evil.example"), []);
});

test("only a quote at the end of a mail is split off", () => {
  assert.deepEqual(splitQuote("Yes.\n\n> Well?\n>\n> Ada\n"), { own: "Yes.", quote: "Well?\n\nAda" });
  for (const text of ["> Well?\nYes.", "> Well?"]) assert.deepEqual(splitQuote(text), { own: text, quote: "" });
});
