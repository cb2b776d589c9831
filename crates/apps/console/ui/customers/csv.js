// Splits a CSV file into the batches that `ImportCustomers` accepts. The cluster validates their content.

import { LIMITS } from "../lib/server.js";

const ROWS_MAX = LIMITS["customers.ROWS_MAX"];
/** The size at which a batch ends, well below the limit of a request. */
const BATCH_BYTES = 64 * 1024;

/** @typedef {{line: number, text: string, cells: string[]}} CsvRecord */
/** `lines` has each row's line number in the file, by its line number in `csv`. @typedef {{csv: string, lines: Map<number, number>}} Batch */

/** @param {string} text */
const lineCount = (text) => text.split("\n").length - 1;

/** Returns the records that are not blank. A quoted cell can span lines. @param {string} file */
function parse(file) {
  const source = `${file.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n")}\n`;
  const records = /** @type {CsvRecord[]} */ ([]);
  let record = /** @type {CsvRecord} */ ({ line: 1, text: "", cells: [] });
  for (const [text, quoted = "", rest, end] of source.matchAll(/(?:"([^"]*(?:""[^"]*)*)")?([^,\n]*)([,\n])/gy)) {
    record.text += text;
    record.cells.push((quoted.replaceAll('""', '"') + rest).trim());
    if (end === ",") continue;
    if (record.cells.some(Boolean)) records.push(record);
    record = { line: record.line + lineCount(record.text), text: "", cells: [] };
  }
  return records;
}

/**
 * Returns the batches, and the rows that repeat an identity of an earlier batch, which the cluster cannot notice.
 * @param {string} file
 */
export function splitCsv(file) {
  const [header, ...rows] = parse(file);
  const batches = /** @type {Batch[]} */ ([]);
  const repeats = /** @type {{line: number, earlier: number}[]} */ ([]);
  const seen = /** @type {Map<string, {line: number, batch: Batch}>} */ (new Map());
  if (!header) return { batches, repeats, rowCount: 0 };
  let [bytes, nextLine] = [0, 0];
  for (const { line, text, cells } of rows) {
    let batch = batches.at(-1);
    if (!batch || batch.lines.size === ROWS_MAX || bytes >= BATCH_BYTES) {
      batch = { csv: header.text, lines: new Map() };
      batches.push(batch);
      [bytes, nextLine] = [0, lineCount(header.text) + 1];
    }
    batch.csv += text;
    batch.lines.set(nextLine, line);
    [bytes, nextLine] = [bytes + new TextEncoder().encode(text).length, nextLine + lineCount(text)];
    const identities = header.cells.flatMap((column, at) =>
      column.startsWith("identity.") && cells[at] ? [`${at}:${cells[at]}`] : [],
    );
    const earlier = identities.map((identity) => seen.get(identity)).find((other) => other && other.batch !== batch);
    if (earlier) repeats.push({ line, earlier: earlier.line });
    for (const identity of identities) seen.set(identity, { line, batch });
  }
  return { batches, repeats, rowCount: rows.length };
}

/** Replaces a batch's line numbers in an error with those of the file. @param {Batch} batch @param {{line: number, message: string}} error */
export function locate({ lines }, { line, message }) {
  const inFile = (/** @type {number} */ number) => lines.get(number) ?? number;
  return { line: inFile(line), message: message.replace(/(?<=line )\d+$/, (number) => String(inFile(Number(number)))) };
}
