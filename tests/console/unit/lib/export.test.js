// Tests the CSV files of lists.

import assert from "node:assert/strict";
import { test } from "node:test";

import { toCsv } from "../../../../crates/apps/console/ui/lib/text/csv.js";

test("quotes, separators, line breaks and Chinese text survive", () => {
  assert.equal(
    toCsv([
      ["张伟", 'a "b", c\nd'],
      ["", "-1.5"],
    ]),
    '"张伟","a ""b"", c\nd"\r\n"","-1.5"\r\n',
  );
});

test("no part of a cell can start a formula", () => {
  for (const formula of ["=1+1", "+49 30 1", "-1+1", "@SUM(A1)", " =1", "\u200b=1", "＝1"])
    assert.equal(toCsv([[formula]]), `"'${formula}"\r\n`);
  assert.equal(toCsv([["a;=1"]]), `"a;'=1"\r\n`);
});
