// The composer's plain text field, and what it shares with the mail editor.

import { html, useRef } from "../../lib/preact.js";
import { VARIABLE, triggerAt } from "./completion.js";

/** @typedef {import("./completion.js").Trigger} Trigger */
/** @typedef {"bold" | "italic" | "code" | "bullets" | "numbers"} Style */

/**
 * What the composer can ask of either field.
 * @typedef {object} Handle
 * @property {() => void} focus
 * @property {(text: string, replaced?: Trigger) => void} insert Replaces the word at the caret, or the selection.
 * @property {() => string | undefined} selectVariable Selects and returns the first variable that has no value.
 * @property {(style: Style) => void} toggle
 * @property {(url: string) => void} [link]
 * @property {(file: api.Attachment, content: Blob) => void} [showImage]
 */

/**
 * @typedef {object} FieldProps
 * @property {{current: Handle | undefined}} handle
 * @property {string} value The text, or for a mail the draft's HTML.
 * @property {string} placeholder
 * @property {Record<string, string | undefined>} aria
 * @property {(text: string, html: string, trigger: Trigger | undefined) => void} onChange
 */

/** @type {Partial<Record<Style, string>>} */
const MARKS = { bold: "**", italic: "_", code: "`" };

/** @param {FieldProps} props */
export function TextField({ handle, value, placeholder, aria, onChange }) {
  const element = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const area = () => /** @type {HTMLTextAreaElement} */ (element.current);
  const report = () => onChange(area().value, "", triggerAt(area().value, area().selectionStart));
  handle.current = {
    focus: () => element.current?.focus(),
    insert(text, replaced) {
      area().focus();
      area().setRangeText(text, replaced?.start ?? area().selectionStart, replaced?.end ?? area().selectionEnd, "end");
      report();
    },
    selectVariable() {
      const [match] = area().value.matchAll(VARIABLE);
      if (match) area().setSelectionRange(match.index, match.index + match[0].length);
      return match?.[0];
    },
    toggle(style) {
      const { value: text, selectionStart, selectionEnd } = area();
      const mark = MARKS[style] ?? "";
      // A mark beside a space is not formatting.
      const selected = text.slice(selectionStart, selectionEnd).trim();
      const start = selected ? text.indexOf(selected, selectionStart) : selectionStart;
      const end = start + selected.length;
      const isMarked = text.slice(0, start).endsWith(mark) && text.startsWith(mark, end);
      const shift = isMarked ? -mark.length : mark.length;
      area().focus();
      if (isMarked) area().setRangeText(selected, start - mark.length, end + mark.length);
      else area().setRangeText(mark + selected + mark, start, end);
      area().setSelectionRange(start + shift, end + shift);
      report();
    },
  };
  return html`<textarea ref=${element} class="composer-text" dir="auto" value=${value} placeholder=${placeholder} ...${aria} onInput=${report} />`;
}
