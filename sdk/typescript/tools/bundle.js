// Assembles dist: one ES module that includes the console's transport, the declarations from `tsc`, and the licenses.

import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";

import { buildSync } from "esbuild";

rmSync("dist", { recursive: true, force: true });
buildSync({ entryPoints: ["src/index.ts"], outfile: "dist/index.js", bundle: true, format: "esm", target: "es2022" });
cpSync("build/sdk/typescript/src", "dist", { recursive: true });
rmSync("build", { recursive: true });

cpSync("../../LICENSE", "dist/LICENSE");
const notices = readFileSync("../../crates/apps/console/ui/vendor/LICENSES.txt", "utf8").split(/^(?===== )/m);
writeFileSync("dist/THIRD-PARTY-LICENSES.txt", notices.find((notice) => notice.startsWith("==== @preact/signals-core ")));
