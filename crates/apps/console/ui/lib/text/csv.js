// Writes CSV that a spreadsheet can open safely.

/**
 * Matches where a formula could start. The list separator depends on the reader's locale, so a cell may also start after
 * a comma or a semicolon. An import may drop spaces, quotes and invisible characters first.
 */
const FORMULA_START = /(?<=^|[,;\t\r\n])(?=(?:[\s"]|\p{Cf})*[=+\-@＝＋－＠﹦﹢﹣﹫])/gu;
const NEGATIVE_NUMBER = /^-\d+([.,]\d+)?$/;

/** Puts an apostrophe before everything that could run as a formula (OWASP, "CSV Injection"). @param {string} text */
function field(text) {
  const safe = NEGATIVE_NUMBER.test(text) ? text : text.replace(FORMULA_START, "'");
  return `"${safe.replaceAll('"', '""')}"`;
}

/** Returns the lines in the format of RFC 4180. @param {string[][]} lines */
export function toCsv(lines) {
  return lines.map((line) => `${line.map(field).join(",")}\r\n`).join("");
}
