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

function tagged(node) {
  if (Array.isArray(node)) return node.map(tagged).join("");
  return typeof node === "string" ? node : `<${node.type}>${tagged(node.props.children)}</>`;
}

const formatted = (text, isVerbatim) => tagged(MessageText({ text, isVerbatim }).props.children);

test("marks around words are formatting", () => {
  assert.equal(formatted("**Yes**, _very_ `ls _l_`."), "<b>Yes</>, <i>very</> <code>ls _l_</>.");
  assert.equal(formatted("**_see_ https://a.example/b**"), "<b><i>see</> <a>https://a.example/b</></>");
  assert.equal(formatted("请点击**确认**按钮"), "请点击<b>确认</>按钮");
});

test("names, arithmetic, links and mails keep their marks", () => {
  for (const text of ["snake_case_name", "2**8 and 3**2", "_id_.txt", "**a\nb**"]) assert.equal(formatted(text), text);
  assert.equal(formatted("https://a.example/_b_/c"), "<a>https://a.example/_b_/c</>");
  assert.equal(formatted("**a**", true), "**a**");
});

test("only a quote at the end of a mail is split off", () => {
  assert.deepEqual(splitQuote("Yes.\n\n> Well?\n>\n> Ada\n"), { own: "Yes.", quote: "Well?\n\nAda" });
  for (const text of ["> Well?\nYes.", "> Well?"]) assert.deepEqual(splitQuote(text), { own: text, quote: "" });
});
