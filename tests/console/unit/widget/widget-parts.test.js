// The widget must load everything while the site that served it is still there.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";

const WIDGET = new URL("../../../../crates/apps/console/ui/widget/", import.meta.url);
/** The modules that load before the first view, if they are needed at all. */
const AT_START = ["extras/index.js", "extras/page-storage.js"];

/** Returns the URLs of the modules that a file imports on demand. */
function lateImports(path) {
  const file = new URL(path, WIDGET);
  const code = readFileSync(file, "utf8").replace(/\/\*\*.*?\*\//gs, "");
  return [...code.matchAll(/import\("(.+?)"\)/g)].map(([, target]) => new URL(target, file).href);
}

test("`loadOptionalParts` has every module that the widget imports on demand", () => {
  const early = [...lateImports("extras/index.js"), ...AT_START.map((path) => new URL(path, WIDGET).href)];
  const scripts = readdirSync(WIDGET, { recursive: true }).filter((path) => path.endsWith(".js"));
  const missing = scripts.flatMap(lateImports).filter((url) => !early.includes(url));
  assert.deepEqual(missing, []);
});
