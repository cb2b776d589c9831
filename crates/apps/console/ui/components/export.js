// Saves a list as a CSV file. The file has the text that the list shows, so it has names in the user's language.

import { ApiError } from "../lib/api/connect.js";
import { toCsv } from "../lib/text/csv.js";
import { saveCsv } from "../lib/download.js";
import { UNKNOWN, number, timeStyle } from "../lib/format.js";
import { useAction } from "../lib/hooks.js";
import { cellNames } from "../lib/names.js";
import { readRows } from "../lib/api/pages.js";
import { html, render } from "../lib/preact.js";
import { icon } from "./icon.js";
import { t } from "./messages.js";
import { toast, toastError } from "./toast.js";

/** @typedef {import("../lib/preact.js").Children} Children */
/** @template Row @typedef {import("../lib/api/pages.js").AllRows<Row>} AllRows */
/**
 * The headings and the rows as text. `isTruncated` says that the server has more rows than it lists.
 * @typedef {{lines: string[][], missingCells?: string[], isTruncated?: boolean}} Sheet
 */

/** What a browser tab can load and convert in about a minute. */
export const EXPORT_ROWS_MAX = 100_000;

/** Refuses a list that is too long, because part of one would pass for all of it. @param {number} count @throws {ApiError} */
function checkExportable(count) {
  if (count > EXPORT_ROWS_MAX) throw new ApiError({ message: t("exportTooLong", { limit: number(EXPORT_ROWS_MAX) }) });
}

/**
 * Reads every page of a listing for an export.
 * @template {import("../lib/api/pages.js").ListPage} Page @template Row
 * @param {(pageToken: string) => Promise<Page>} load @param {(page: Page) => Row[]} rowsOf @returns {Promise<AllRows<Row>>}
 */
export async function readAllRows(load, rowsOf) {
  const all = await readRows(load, rowsOf, EXPORT_ROWS_MAX + 1);
  checkExportable(all.rows.length);
  return all;
}

/** Returns what a screen reader would say, with spaces between elements. @param {Node} node @returns {string} */
function spokenText(node) {
  if (!(node instanceof Element)) return node.textContent ?? "";
  if (node.getAttribute("aria-hidden") === "true") return "";
  const text = [...node.childNodes].map(spokenText).join("");
  if (node.localName === "bdi") return text;
  return ` ${text.trim() || (node.matches("[role=img]") && node.getAttribute("aria-label")) || ""} `;
}

/** @param {Element} cell */
const elementText = (cell) => spokenText(cell).replace(/ +/g, " ").trim();

/** @param {Children} content */
function contentText(content) {
  if (typeof content === "string") return content;
  const cell = document.createElement("div");
  render(content, cell);
  const text = elementText(cell);
  render(null, cell);
  return text;
}

/** @template Row @param {import("./list.js").Column<Row>[]} columns @param {AllRows<Row>} all @returns {Sheet} */
export function toSheet(columns, { rows, missingCells }) {
  checkExportable(rows.length);
  timeStyle.isSortable = true;
  try {
    const lines = rows.map((row) => columns.map(([, cell]) => contentText(cell(row))));
    return { lines: [columns.map(([heading]) => heading), ...lines], missingCells };
  } finally {
    timeStyle.isSortable = false;
  }
}

/** Reads the table in a button's card. A column with a hidden heading has only controls. @param {Element} button @returns {Sheet} */
function shownSheet(button) {
  const rows = [...(button.closest(".card")?.querySelector("table")?.rows ?? [])];
  const hasData = [...(rows[0]?.cells ?? [])].map((heading) => !heading.querySelector(":scope > .sr:only-child"));
  return { lines: rows.map((row) => [...row.cells].filter((_, at) => hasData[at]).map(elementText)) };
}

/** @param {string} name @param {Sheet} sheet */
function save(name, { lines, missingCells = [], isTruncated }) {
  const csv = toCsv(lines.map((line) => line.map((text) => (text === UNKNOWN ? "" : text))));
  // The warning is in the file's name too, because the file outlives the message.
  const stem = name.toLowerCase().replace(/[^\p{L}\p{N}]+/gu, "-");
  saveCsv(csv, `${stem}${missingCells.length > 0 || isTruncated ? "-incomplete" : ""}.csv`);
  if (missingCells.length > 0) toast(t("partial", { cells: cellNames(missingCells) }), "bad");
}

/**
 * Without `load`, the button exports the table in its card, which must show all of its rows.
 * @param {{name: string, load?: () => Sheet | Promise<Sheet>, class?: string}} props
 */
export function ExportButton({ name, load, class: classes = "" }) {
  const action = useAction();
  /** @param {Element} button */
  const download = async (button) => save(name, load ? await load() : shownSheet(button));
  /** @param {{currentTarget: HTMLButtonElement}} event */
  const onClick = ({ currentTarget }) => action.run(() => download(currentTarget).catch(toastError));
  return html`<button type="button" class="btn small square ghost ${classes}" aria-label=${t("exportCsv")} title=${t("exportCsv")}
    aria-busy=${action.busy} onClick=${onClick}>${icon("download")}</button>`;
}
