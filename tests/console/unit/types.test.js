// The type check, on a small project of its own.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));

const PAGE = readFileSync(path("wrong-page.txt"), "utf8");

test("a wrong property or text key fails the check on its own line", (context) => {
  const project = mkdtempSync(join(tmpdir(), "antiphon-types-"));
  context.after(() => rmSync(project, { recursive: true }));
  const sources = join(project, "ui");
  mkdirSync(sources);
  writeFileSync(join(sources, "page.js"), PAGE);
  const include = ["types", path("../types/templates.d.ts"), path("../types/texts.d.ts")];
  writeFileSync(join(project, "tsconfig.json"), JSON.stringify({ extends: path("../tsconfig.json"), include }));

  const command = [path("../tools/check-types.js"), sources, project];
  const { status, stdout } = spawnSync(process.execPath, command, { encoding: "utf8" });

  const expected = PAGE.split("\n").flatMap((line, at) =>
    line.endsWith("wrong") ? `${sources}/page.js:${at + 1}` : [],
  );
  assert.deepEqual(stdout.match(/^.*(?=: error)/gm), expected, stdout);
  assert.notEqual(status, 0);
});
