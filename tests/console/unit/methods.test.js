// Checks that the pages send each call to the package that declares its service.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";

import { methodPath } from "../../../crates/apps/console/ui/lib/api/connect.js";

/** Returns the contents of the files in a directory tree that have an extension, without vendored code. */
function contents(directory, extension) {
  const root = new URL(directory, import.meta.url);
  return readdirSync(root, { recursive: true })
    .filter((file) => file.endsWith(extension) && !file.startsWith("vendor"))
    .map((file) => readFileSync(new URL(file, root), "utf8"));
}

test("every service that a page calls is declared in the package of its path", () => {
  const declared = contents("../../../proto/public/", ".proto").flatMap((schema) => {
    const [, name] = schema.match(/^package (\S+);/m);
    return [...schema.matchAll(/^service (\w+)/gm)].map(([, service]) => `/${name}.${service}/`);
  });
  const scripts = contents("../../../crates/apps/console/ui/", ".js");
  const called = new Set(scripts.flatMap((script) => script.match(/(?<=["`])[A-Z]\w*Service\//g) ?? []));
  assert.ok(called.has("MigrationService/"));
  const undeclared = [...called].map(methodPath).filter((path) => !declared.includes(path));
  assert.deepEqual(undeclared, [], "add these services to PACKAGES in lib/api/connect.js");
});

test("only the router sends the browser to another page", () => {
  const leaves = /\blocation\.(assign|replace)\(|\blocation(\.href)? = |\bwindow\.open\(/;
  const modules = contents("../../../crates/apps/console/ui/", ".js").filter((source) => leaves.test(source));
  assert.deepEqual(
    modules.map((source) => source.includes("export function leaveFor(")),
    [true],
  );
});
