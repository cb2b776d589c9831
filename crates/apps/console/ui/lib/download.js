// Saves text as a file in the browser's downloads.

import { saveFile } from "./api/attachments.js";

/** Saves CSV text with a byte order mark, without which spreadsheets misread UTF-8. @param {string} csv @param {string} name */
export function saveCsv(csv, name) {
  saveFile(new Blob([csv.startsWith("\ufeff") ? "" : "\ufeff", csv]), name);
}
