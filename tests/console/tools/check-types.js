// Checks the types of the pages, including the properties of components. `tsc` reads a copy in which the templates are
// rewritten, and the errors name the original files.
//
// The arguments are the folder to check and the folder of its tsconfig.json. The defaults are the console's.

import { spawnSync } from "node:child_process";
import { cpSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { rewriteTemplates } from "./templates.js";

const COPY = "types/generated/ui";
const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const [sources = path("../../../crates/apps/console/ui"), project = path("..")] = process.argv.slice(2);

const copy = join(project, COPY);
rmSync(copy, { recursive: true, force: true });
cpSync(sources, copy, { recursive: true });
for (const name of readdirSync(copy, { recursive: true })) {
  if (!name.endsWith(".js") || name.startsWith("vendor")) continue;
  try {
    writeFileSync(join(copy, name), rewriteTemplates(readFileSync(join(copy, name), "utf8")));
  } catch (cause) {
    throw new Error(`cannot parse ${join(sources, name)}`, { cause });
  }
}

const options = { cwd: project, encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] };
const { stdout, status, error } = spawnSync(path("../node_modules/.bin/tsc"), ["--pretty", "false"], options);
if (error) throw error;
// Only the lines are the same in both files, so the columns are omitted.
const place = new RegExp(`^${COPY}/(.+?)\\((\\d+),\\d+\\)`, "gm");
process.stdout.write(stdout.replace(place, (_, name, line) => `${join(sources, name)}:${line}`));
process.exitCode = status ?? 1;
