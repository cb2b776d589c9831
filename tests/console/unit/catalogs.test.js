// Checks that the catalogs agree with each other and with the pages. The services test the texts under `server`.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { shortNames } from "../../../crates/apps/console/ui/lib/lists.js";
import { LISTS } from "../../../crates/apps/console/ui/lib/server.js";

const PAGES = fileURLToPath(new URL("../../../crates/apps/console/ui/", import.meta.url));
const LOCALES = new URL("../../../crates/services/kit/locales/", import.meta.url);
const PROTO = new URL("../../../proto/public/", import.meta.url);
const PLURAL = /_(zero|one|two|few|many|other)$/;

const catalogs = new Map(
  readdirSync(LOCALES).map((file) => [file.replace(".json", ""), JSON.parse(readFileSync(new URL(file, LOCALES)))]),
);
const scripts = readdirSync(PAGES, { recursive: true }).filter(
  (file) => file.endsWith(".js") && !file.startsWith("vendor"),
);
const sources = new Map(scripts.map((file) => [file, readFileSync(join(PAGES, file), "utf8")]));
const schemas = readdirSync(PROTO, { recursive: true }).filter((file) => file.endsWith(".proto"));
const api = schemas.map((file) => readFileSync(new URL(file, PROTO), "utf8")).join("\n");

/** Returns the pages' texts by `NAMESPACE.SECTION.KEY`, without those that are not translated yet. */
function textsOf(language) {
  const { languageName, readByNativeSpeaker, server, ...namespaces } = catalogs.get(language);
  const flatten = ([key, value]) =>
    typeof value === "string"
      ? [[key, value]]
      : Object.entries(value).flatMap(([name, inner]) => flatten([`${key}.${name}`, inner]));
  return new Map(
    Object.entries(namespaces)
      .flatMap(flatten)
      .filter(([, text]) => text),
  );
}

/** Returns the modules that a module loads, at once or later. */
function findImports(file) {
  const code = sources.get(file).replace(/\/\*\*.*?\*\//gs, "");
  const paths = [...code.matchAll(/(?:from |import\()"(\.[^"]+)"/g)].map(([, path]) => join(dirname(file), path));
  return paths.filter((path) => sources.has(path));
}

const imports = new Map(scripts.map((file) => [file, findImports(file)]));

/** Returns the `NAMESPACE.SECTION` for which a module creates a translator, if it does. */
const sectionOf = (file) => /translator\("(\w+)", "(\w+)"\)/.exec(sources.get(file))?.slice(1).join(".");

const foldersWithTexts = new Set(scripts.filter(sectionOf).map(dirname));

/** Returns a module's folder. A subfolder without texts of its own counts as part of its parent. */
const folderOf = (file) => (foldersWithTexts.has(dirname(file)) ? dirname(file) : dirname(dirname(file)));

/** Returns the source of the modules that can pass keys to a section's translator: its folder, and that folder's users. */
function sourceFor(section) {
  const owner = scripts.find((file) => sectionOf(file) === section);
  if (!owner) return "";
  const folder = scripts.filter((file) => folderOf(file) === dirname(owner));
  const users = scripts.filter((file) => imports.get(file).some((imported) => folder.includes(imported)));
  const source = [...folder, ...users].map((file) => sources.get(file)).join("\n");
  // A module has the values of the server's lists that it reads.
  const values = [...source.matchAll(/(?:shortNames\("(\w+)", )?LISTS\["(.+?)"\]/g)].map(([, prefix, name]) =>
    prefix ? shortNames(prefix, LISTS[name]) : LISTS[name],
  );
  return source + JSON.stringify(values);
}

/**
 * Returns true if the key is an enum value of the API, or if the source has it whole or builds it as in `${name}Hint` or
 * `code-${name}`.
 */
function isUsed(source, key) {
  if (/^[A-Z_]+$/.test(key) && api.includes(`${key} =`)) return true;
  const hasName = (name) => source.includes(`"${name}"`) || source.includes(` ${name}: `);
  const isSplitAt = (at) => {
    const [head, tail] = [key.slice(0, at), key.slice(at)];
    return (source.includes(`}${tail}\``) && hasName(head)) || source.includes(`\`${head}\${`);
  };
  return hasName(key) || [...key].some((_, at) => at > 0 && isSplitAt(at));
}

test("every English text is used", () => {
  const keys = new Set([...textsOf("en").keys()].map((key) => key.replace(PLURAL, "")));
  const sections = new Set([...keys].map((key) => key.replace(/\.[^.]+$/, "")));
  const unused = [...sections].flatMap((section) => {
    const source = sourceFor(section);
    const own = [...keys].filter((key) => key.startsWith(`${section}.`));
    return own.filter((key) => !isUsed(source, key.slice(section.length + 1)));
  });
  assert.deepEqual(unused, []);
});

test("a text about missing data says whose data it is, and does not blame the cell's home site", () => {
  for (const key of ["partial", "partialSearch"]) {
    assert.match(textsOf("en").get(`components.common.${key}`), /data (is missing )?for \{\{cells\}\}/);
  }
});

test("every value of a generated enum has an English label", () => {
  const keys = new Set([...textsOf("en").keys()].map((key) => key.split(".").at(-1)));
  // Methods and custom fields have their own names. The type check covers the short names that reports use.
  const exempt = /^(HTTP_METHOD_|REPORT_|CONDITION_FIELD_CUSTOM$)/;
  const values = Object.values(LISTS).flat();
  const missing = values.filter((value) => /^[A-Z_]+$/.test(value) && !exempt.test(value) && !keys.has(value));
  assert.deepEqual(missing, []);
});

test("every enum value that a page names is in the API", () => {
  const prefixes = [...api.matchAll(/(\w+_)UNSPECIFIED = 0/g)].map(([, prefix]) => prefix);
  // The pages name error reasons without their prefix.
  const declared = new Set(api.replaceAll("ERROR_REASON_", "").match(/\w+(?= = \d)/g));
  const isUnknown = (name) =>
    prefixes.some((prefix) => name.startsWith(prefix)) && !declared.has(name.replace("ERROR_REASON_", ""));
  for (const [file, source] of sources) {
    // The keys of tables, and whole strings.
    const names = source.match(/\b[A-Z_]+(?=: )|(?<=")[A-Z_]+[A-Z](?=")/g) ?? [];
    assert.deepEqual(names.filter(isUnknown), [], file);
  }
});

test("a page loads the namespaces that its modules use, and no others", () => {
  const entryPoints = scripts.filter((file) => file.endsWith("main.js"));
  assert.ok(entryPoints.includes("widget/main.js"));
  for (const entryPoint of entryPoints) {
    const modules = new Set([entryPoint]);
    for (const file of modules) for (const imported of imports.get(file)) modules.add(imported);
    const used = new Set([...modules].flatMap((file) => sectionOf(file)?.split(".")[0] ?? []));
    const loaded = JSON.parse(/startTranslation\((\[.*?\])/.exec(sources.get(entryPoint))[1]);
    const added = [...modules].flatMap((file) => /addNamespace\("(\w+)"/.exec(sources.get(file))?.[1] ?? []);
    assert.deepEqual(new Set([...loaded, ...added]), used, entryPoint);
  }
});

for (const [language, catalog] of catalogs) {
  const english = textsOf("en");
  const texts = textsOf(language);

  test(`${language} has only English's keys, with the same placeholders`, () => {
    const placeholders = (text) => [...new Set(text.match(/\{\{.*?\}\}/g))].sort();
    for (const [key, text] of texts) {
      const original = english.get(key.replace(PLURAL, "_other"));
      assert.ok(original, `${key} is unknown`);
      // A form for particular numbers may spell the number out.
      const isSpecialForm = PLURAL.test(key) && !key.endsWith("_other");
      const ignored = (name) => isSpecialForm && name === "{{count}}";
      assert.deepEqual(
        placeholders(text).filter((name) => !ignored(name)),
        placeholders(original).filter((name) => !ignored(name)),
        key,
      );
    }
  });

  test(`${language} has each of its plural forms`, () => {
    const forms = new Intl.PluralRules(language).resolvedOptions().pluralCategories;
    const plurals = [...texts.keys()].filter((key) => PLURAL.test(key));
    const required = plurals.flatMap((key) => forms.map((form) => key.replace(PLURAL, `_${form}`)));
    assert.deepEqual(new Set(plurals), new Set(required));
  });

  test(`${language} says whether a native speaker has read it, unless it is the original`, () => {
    assert.equal(typeof catalog.readByNativeSpeaker, language === "en" ? "undefined" : "boolean");
  });

  test(`${language} has a name, and asks for a person in the words that bots recognize`, () => {
    assert.ok(catalog.languageName);
    assert.equal(catalog.widget?.bot?.person, catalog.server?.bots?.person);
  });
}

/** The words that another one has replaced on staff's screens, each with its successor. */
const RETIRED = {
  en: [
    [/disposition/i, "outcome"],
    [/administrator/i, "admin"],
    [/(?<![\w.])mails?\b(?! server| provider|\.example)/i, "email"],
    [/\bpending (and \w+ )?tickets?\b|\b(ticket|status) (is )?pending\b/i, "waiting for customer"],
    [/\bclosed? (a |this |the )?conversation|conversations? (is|are|was) closed/i, "end"],
    [/\bsolved?\b/i, "resolve"],
    [/\blog(ged)? (in|out)\b/i, "sign in, sign out"],
    [/saved repl|quick repl/i, "canned reply"],
  ],
  de: [
    [/Abschluss(code|grund)/, "Ergebnis"],
    [/Nacharbeit/, "Nachbearbeitung"],
  ],
  "zh-Hans": [
    [/暂扣/, "隔离"],
    [/暂缓/, "稍后处理"],
    [/话后处理/, "会话小结"],
    [/处理人(?!员)/, "负责人"],
  ],
  "zh-Hant": [
    [/暫扣/, "隔離"],
    [/暫緩/, "稍後處理"],
    [/後續處理/, "話後處理"],
  ],
};
/** Keys that name the same thing. */
const SYNONYMS = [
  ["inboxTickets.TICKET_STATUS_PENDING", "inboxTickets.view-pending"],
  ["inboxTickets.TICKET_STATUS_SNOOZED", "inboxTickets.view-snoozed"],
  ["inboxTickets.TICKET_STATUS_RESOLVED", "inboxTickets.view-resolved", "inbox.code-resolved"],
  ["inboxTickets.view-active", "wallboard.ticketsUnresolved"],
  ["inboxTickets.resolve", "inbox.resolve"],
  ["inboxTickets.snooze", "inbox.snooze"],
  ["inboxTickets.assignee", "settingsRules.CONDITION_FIELD_ASSIGNEE"],
  ["inbox.disposition", "reports.disposition", "settingsRules.CONDITION_FIELD_DISPOSITION"],
  ["inbox.wrapUp", "reports.measure-wrap_up", "settingsRouting.wrapUp"],
];

for (const [language, retired] of Object.entries(RETIRED)) {
  test(`${language} has one word for each thing`, () => {
    const texts = textsOf(language);
    // The words by which a search finds a setting include those of other products.
    const shown = [...texts].filter(([key]) => /^(staff|components)\./.test(key) && !key.includes(".settingsSearch."));
    const found = shown.flatMap(([key, text]) =>
      retired.filter(([word]) => word.test(text)).map(([, successor]) => `${key}: say "${successor}"`),
    );
    assert.deepEqual(found, []);
    for (const keys of SYNONYMS) {
      const names = keys.map((key) => texts.get(`staff.${key}`));
      assert.ok(names[0] && new Set(names).size === 1, `${keys}: ${names}`);
    }
  });
}
