// The number of settings pages, the links to them, their search, and which addresses others can open.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { reachOf } from "../../../../crates/apps/console/ui/cluster/reach.js";
import { rank } from "../../../../crates/apps/console/ui/settings/search/rank.js";

const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));
const SETTINGS = "crates/apps/console/ui/settings";
const PAGES_MAX = 24;

const read = (...path) => readFileSync(join(ROOT, ...path), "utf8");
const textsIn = (language) => JSON.parse(read(`crates/services/kit/locales/${language}.json`)).staff;
const sections = read(SETTINGS, "sections.js");

/** Returns the English text that a translator of `sections.js` has for a key. */
function english(translator, key) {
  const [, file] = new RegExp(`import \\{ (?:t as )?${translator} \\} from "(.+?)"`).exec(sections);
  const [, section] = /translator\("staff", "(\w+)"\)/.exec(read(SETTINGS, file));
  return textsIn("en")[section][key];
}

/** Returns the names of the parts in a constant of `sections.js`, or nothing for a page of one piece. */
function partsOf(content) {
  const list = new RegExp(`const ${content} = \\[(.*?)\\];`, "s").exec(sections)?.[1];
  return list && [...list.matchAll(/(?:part|entries)\("(\w+)"/g)].map(([, name]) => name);
}

const pages = [...sections.matchAll(/page\("([\w-]+)", (\w+)\("(\w+)"\), "[\w-]+", (\w+)\)/g)].map(
  ([, name, translator, key, content]) => ({ name, title: english(translator, key), parts: partsOf(content) }),
);

function* filesIn(folder) {
  for (const entry of readdirSync(join(ROOT, folder), { withFileTypes: true })) {
    if (/^(\.|node_modules$|target$|generated$|vendor$|test-results$)/.test(entry.name)) continue;
    if (entry.isDirectory()) yield* filesIn(join(folder, entry.name));
    else if (/\.(js|rs|md|proto|sh|py)$/.test(entry.name)) yield join(folder, entry.name);
  }
}

/** Returns the matches of a pattern in all sources and documents, each as its file and its groups. */
const everywhere = (pattern) =>
  [...filesIn("")].flatMap((file) => [...read(file).matchAll(pattern)].map(([, ...groups]) => [file, ...groups]));

test(`the settings have at most ${PAGES_MAX} pages`, () => {
  assert.equal(pages.length, sections.match(/\bpage\(/g).length, "this test must see every page");
  assert.ok(pages.length <= PAGES_MAX, `${pages.length} pages`);
});

test("every link to the settings names a page that exists", () => {
  // Imports and the paths of files end in an extension.
  const links = everywhere(/\/settings\/([a-z-]+)(?:\/([a-z-]+))?(?![\w/-]*\.[a-z]|[\w-])/g);
  assert.ok(links.some(([file]) => file.endsWith(".rs")) && links.some(([file]) => file.endsWith(".md")));
  const broken = links.filter(([, name, part]) => {
    const page = pages.find((other) => other.name === name);
    return !page || (part && page.parts && !page.parts.includes(part));
  });
  assert.deepEqual(broken, []);
});

test("the documents name only settings pages that exist", () => {
  const named = everywhere(/\*\*Settings\s+>\s+([^*>]+?)\s*[*>]/g);
  assert.ok(named.length > 0);
  const isKnown = ([, title]) => pages.some((page) => page.title === title.replace(/\s+/g, " "));
  assert.deepEqual(
    named.filter((mention) => !isKnown(mention)),
    [],
  );
});

test("every language of the console has all words of the search", () => {
  const keys = Object.keys(textsIn("en").settingsSearch);
  for (const file of readdirSync(join(ROOT, "crates/services/kit/locales"))) {
    const texts = textsIn(file.replace(".json", ""));
    if (texts) assert.deepEqual(Object.keys(texts.settingsSearch).sort(), keys.toSorted(), file);
  }
});

test("the search understands questions, plurals, compounds and Chinese, and prefers titles", () => {
  const settings = [
    { title: "Language models", keywords: "translation" },
    { title: "Connect a mailbox", keywords: "password" },
    { title: "Change password", keywords: "Passwort 密码" },
    { title: "SLA policies", keywords: "" },
    { title: "Logo", keywords: "" },
  ];
  const titles = (query) => rank(settings, query, "how do I change the").map(({ title }) => title);
  assert.deepEqual(titles("SLA"), ["SLA policies"]);
  assert.deepEqual(titles("How do I change the logo?"), ["Logo"]);
  assert.deepEqual(titles("passwords"), ["Change password", "Connect a mailbox"]);
  assert.deepEqual(titles("mailbox password"), ["Connect a mailbox"]);
  assert.deepEqual(titles("company logo"), ["Logo"]);
  for (const query of ["change", "Benutzerpasswort", "修改密码"]) assert.deepEqual(titles(query), ["Change password"]);
  for (const query of ["zebra", "?"]) assert.deepEqual(titles(query), []);
});

test("a setting that has the typed word comes before those that have only its start", () => {
  const settings = [
    { title: "The chat's logo", keywords: "chat" },
    { title: "Bot", keywords: "chatbot" },
  ];
  assert.equal(rank(settings, "chatbot", "")[0].title, "Bot");
});

test("an address reaches one computer, one network or the internet", () => {
  const hosts = {
    computer:
      "localhost:7400 LOCALHOST. desk.localhost 127.0.0.1 127.9.9.9 2130706433 0.0.0.0 [::1] [::] [::ffff:127.0.0.1]",
    network:
      "10.0.0.5 172.31.0.1 192.168.1.2 169.254.0.1 100.64.0.1 [fd00::1] [fe80::1] [::ffff:10.0.0.1] desk desk.local a.internal",
    internet: "support.example.com localhost.example.com 127.example.com 172.32.0.1 100.128.0.1 [2606:4700::1] [fd::1]",
  };
  for (const [reach, list] of Object.entries(hosts))
    for (const host of list.split(" ")) assert.equal(reachOf(`http://${host}`), reach, host);
});
