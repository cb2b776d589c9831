// Checks that the reports screen and the page of definitions have every measure.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { OTHER_SECTIONS, SECTIONS, TERMS } from "../../../crates/apps/console/ui/reports/sections.js";

test("the sections list exactly the measures that each catalog defines", () => {
  const listed = [...Object.values({ ...SECTIONS, ...OTHER_SECTIONS }).flat(2), ...TERMS].sort();
  for (const language of ["en", "de", "zh-Hans", "zh-Hant"]) {
    const file = new URL(`../../../crates/services/kit/locales/${language}.json`, import.meta.url);
    const keys = Object.keys(JSON.parse(readFileSync(file)).staff.reports);
    for (const prefix of ["measure-", "definition-"]) {
      const defined = keys.filter((key) => key.startsWith(prefix)).map((key) => key.slice(prefix.length));
      assert.deepEqual(defined.sort(), listed, language);
    }
  }
});
