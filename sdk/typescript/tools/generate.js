// Generates src/generated from the public schemas: a type for each message, and tables of the RPCs.
// The types describe the server's JSON: every scalar is present, and 64-bit integers are strings.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";

import { methodPath } from "../../../crates/apps/console/ui/lib/api/connect.js";

const image = JSON.parse(execSync("buf build proto/public --output -#format=json", { cwd: "../..", maxBuffer: 1 << 26 }));
const files = image.file.filter((file) => /^antiphon\.(?!hook)\w+\.v1$/.test(file.package));

/** `console` is a global, so its package gets another name. */
const namespace = (name) => (name === "console" ? "webConsole" : name);
/** Turns `.antiphon.api.v1.Author.Kind` into `api.Author_Kind`. */
const typeName = (full) => full.replace(/^\.antiphon\.(\w+)\.v1\.(.*)/, (_, space, name) => `${namespace(space)}.${name.replaceAll(".", "_")}`);

const isStable = (method) => method.options?.["[antiphon.api.v1.stable]"] === true;

/** Copies each comment to the `doc` property of its descriptor. A path alternates field numbers and indexes. */
function attachComments(file) {
  const [inFile, inMessage] = [{ 4: "messageType", 5: "enumType", 6: "service" }, { 2: "field", 3: "nestedType", 4: "enumType" }];
  for (const { path = [], leadingComments } of file.sourceCodeInfo.location) {
    let node = file;
    for (let at = 0; node && at < path.length; at += 2) {
      const key = node === file ? inFile[path[at]] : node.method ? path[at] === 2 && "method" : inMessage[path[at]];
      node = node[key]?.[path[at + 1]];
    }
    if (!node || !leadingComments) continue;
    const limit = node.options?.["[antiphon.api.v1.limit]"];
    let text = leadingComments + (limit ? ` Limits: \`${JSON.stringify(limit)}\`.` : "");
    if (node.inputType && !isStable(node)) text += " @experimental It can change in any release.";
    node.doc = `/**${text.trimEnd().replaceAll("*/", "*\\/").replaceAll("\n", "\n *")} */\n`;
  }
}

function elementType(field) {
  if (field.typeName) return field.typeName.startsWith(".antiphon") ? typeName(field.typeName) : "unknown";
  if (field.type === "TYPE_BOOL") return "boolean";
  if (field.type.endsWith("64")) return "Int64";
  return /STRING|BYTES/.test(field.type) ? "string" : "number";
}

function property(field, message) {
  const entry = message.nestedType?.find((type) => type.options?.mapEntry && field.typeName?.endsWith(`.${type.name}`));
  if (entry) return `${field.jsonName}: Record<string, ${elementType(entry.field[1])}>;`;
  if (field.label === "LABEL_REPEATED") return `${field.jsonName}: ${elementType(field)}[];`;
  const isOptional = field.type === "TYPE_MESSAGE" || field.oneofIndex !== undefined;
  return `${field.jsonName}${isOptional ? "?" : ""}: ${elementType(field)};`;
}

function declarations(enums = [], messages = [], prefix = "") {
  const union = ({ doc = "", name, value }) => `${doc}type ${prefix}${name} = ${value.map((variant) => `"${variant.name}"`).join(" | ")};`;
  const message = (type) => [
    `${type.doc ?? ""}interface ${prefix}${type.name} {`,
    ...(type.field ?? []).map((field) => (field.doc ?? "") + property(field, type)),
    "}",
    ...declarations(type.enumType, type.nestedType, `${prefix}${type.name}_`),
  ];
  return [...enums.map(union), ...messages.filter((type) => !type.options?.mapEntry).flatMap(message)];
}

const messages = new Map(files.flatMap((file) => (file.messageType ?? []).map((type) => [`.${file.package}.${type.name}`, type])));
const types = ["/** A 64-bit integer, which JSON carries as a string. */", "export type Int64 = `${number}`;"];
const [tables, withRequestId] = [{ StableCalls: [], OtherCalls: [], Streams: [] }, []];
for (const file of files) {
  attachComments(file);
  types.push(`export declare namespace ${namespace(file.package.split(".")[1])} {`, ...declarations(file.enumType, file.messageType), "}");
  for (const service of file.service ?? []) {
    for (const rpc of service.method) {
      const { doc = "", name, inputType, outputType, serverStreaming } = rpc;
      const calls = isStable(rpc) ? "StableCalls" : "OtherCalls";
      const method = `${service.name}/${name}`;
      assert.equal(methodPath(method), `/${file.package}.${method}`, `add ${service.name} to PACKAGES in the console's connect.js`);
      tables[serverStreaming ? "Streams" : calls].push(`${doc}"${method}": { request: ${typeName(inputType)}; response: ${typeName(outputType)} };`);
      if (messages.get(inputType).field?.some((field) => field.name === "request_id")) withRequestId.push(method);
    }
  }
}
for (const [name, entries] of Object.entries(tables)) types.push(`export interface ${name} {`, ...entries, "}");
types.push("export interface Calls extends StableCalls, OtherCalls {}");

mkdirSync("src/generated", { recursive: true });
writeFileSync("src/generated/api.ts", `${types.join("\n")}\n`);
writeFileSync("src/generated/methods.ts", `export const WITH_REQUEST_ID = new Set(${JSON.stringify(withRequestId)});\n`);
