// Splitting a file of customers into batches.

import assert from "node:assert/strict";
import { test } from "node:test";

import { locate, splitCsv } from "../../../crates/apps/console/ui/customers/csv.js";

const HEADER = "name,identity.mail\n";
const rows = (count) => Array.from({ length: count }, (_, at) => `Customer ${at},${at}@example.com\n`).join("");

test("a quoted cell can span lines, and blank lines are skipped", () => {
  const { batches, rowCount } = splitCsv('\ufeffname,note\r\n"Ada ""A"", L","one\r\ntwo"\r\n\r\nBen,');
  assert.equal(rowCount, 2);
  assert.equal(batches[0].csv, 'name,note\n"Ada ""A"", L","one\ntwo"\nBen,\n');
  assert.deepEqual([...batches[0].lines.values()], [2, 5]);
});

test("a batch ends at 200 rows or 64 KiB, and each has the header", () => {
  const { batches } = splitCsv(HEADER + rows(201));
  assert.deepEqual(
    batches.map(({ lines }) => lines.size),
    [200, 1],
  );
  assert.equal(batches[1].csv, `${HEADER}Customer 200,200@example.com\n`);
  assert.equal(splitCsv(`${HEADER}${"文".repeat(22_000)},\nBen,\n`).batches.length, 2);
});

test("only an identity that an earlier batch has counts as repeated", () => {
  assert.deepEqual(splitCsv(HEADER + rows(200) + rows(1)).repeats, [{ line: 202, earlier: 2 }]);
  assert.deepEqual(splitCsv(HEADER + rows(2) + rows(1)).repeats, []);
});

test("an error names the lines of the file", () => {
  const { batches } = splitCsv(HEADER + rows(202));
  assert.deepEqual(locate(batches[1], { line: 3, message: "repeats line 2" }), {
    line: 203,
    message: "repeats line 202",
  });
});
