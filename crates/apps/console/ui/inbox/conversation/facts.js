// Lists of labeled values about a customer or a conversation.

import { plain } from "../../components/text/text.js";
import { connection } from "../../lib/api/connection.js";
import { time } from "../../lib/format.js";
import { stripBidiControls } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { t } from "./messages.js";

/** A value without spaces, such as an email address or a URL, that does not fit beside its label. */
const LONG_WORD = /^[!-~]{22,}$/;

/** Returns the time in a visitor's zone, or nothing if the zone is unknown. @param {string} timeZone */
export function localTime(timeZone) {
  try {
    const place = timeZone.slice(timeZone.lastIndexOf("/") + 1).replaceAll("_", " ");
    return timeZone && t("timeIn", { time: time(connection.now(), { timeZone }), place });
  } catch {
    return "";
  }
}

/**
 * One row of a list of facts, or nothing if `text` is empty. A long address gets a line of its own instead of breaking.
 * @param {string} label @param {string | false} text @param {import("../../lib/preact.js").Children} [markup] Shown in place of `text`.
 */
export function fact(label, text, markup) {
  if (!text) return null;
  const attributes = LONG_WORD.test(text) ? { class: "own-line", title: text } : {};
  return html`<dt>${stripBidiControls(label)}</dt><dd ...${attributes}>${markup ?? plain(text)}</dd>`;
}
