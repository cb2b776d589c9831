// The composer's plain text field, and what it shares with the mail editor.

import { icon } from "../../components/icon.js";
import { toast } from "../../components/toast.js";
import { useChange } from "../../lib/hooks.js";
import { html, useRef, useState } from "../../lib/preact.js";
import { t } from "../messages.js";
import { toChatText } from "./editor/chat-text.js";
import { VARIABLE, triggerAt } from "./completion.js";
import { hasOnlyFiles, readTransfer } from "./editor/paste.js";

/** @typedef {import("./completion.js").Trigger} Trigger */
/** @typedef {import("./editor/paste.js").Loss} Loss */
/** Adds files to the message, and resolves once each is stored or refused. @typedef {(files: import("./draft/uploads.js").Source[], isInline: boolean) => Promise<unknown>} OnFiles */
/** @typedef {"bold" | "italic" | "code" | "bullets" | "numbers"} Style */

/**
 * What the composer can ask of either field.
 * @typedef {object} Handle
 * @property {() => void} focus
 * @property {(text: string, replaced?: Trigger) => void} insert Replaces the word at the caret, or the selection.
 * @property {() => string | undefined} selectVariable Selects and returns the first variable that has no value.
 * @property {(style: Style) => void} toggle
 * @property {(url: string) => void} [link]
 * @property {(pasted: import("./editor/paste.js").Pasted, replaced?: Trigger, onFiles?: OnFiles) => void} [insertFormatted]
 * @property {(file: api.Attachment, content: Blob, source: import("./draft/uploads.js").Source) => void} [showImage]
 */

/**
 * @typedef {object} FieldProps
 * @property {{current: Handle | undefined}} handle
 * @property {string} value The text, or for a mail the draft's HTML.
 * @property {string} placeholder
 * @property {Record<string, string | undefined>} aria
 * @property {(text: string, html: string, trigger: Trigger | undefined) => void} onChange
 * @property {OnFiles} [onFiles] Gets the pictures and the files that are pasted with a text.
 */

/** @type {Partial<Record<Style, string>>} */
const MARKS = { bold: "**", italic: "_", code: "`" };

/** @param {Set<Loss>} losses */
const lossText = (losses) => [...losses].map((loss) => t(`pasteLoss-${loss}`)).join(" ");

/** Says what pasting has left out, until the user dismisses that or the text is gone. @param {string} value */
export function useLosses(value) {
  const [losses, setLosses] = useState(/** @type {Set<Loss>} */ (new Set()));
  const clear = () => setLosses(new Set());
  useChange(value, () => value || clear());
  const notice = html`<div class="paste-notice">
    ${
      losses.size > 0 &&
      html`<div class="banner warn sm">
        ${icon("circle-alert")}<p class="grow wrap" role="status">${lossText(losses)}</p>
        <button type="button" class="btn small square ghost" aria-label=${t("dismiss")} onClick=${clear}>${icon("x")}</button>
      </div>`
    }
  </div>`;
  return { notice, show: (/** @type {Set<Loss>} */ added) => setLosses((old) => new Set([...old, ...added])) };
}

/**
 * Pastes or drops formatted text into a `textarea` with chat formatting, and returns what that leaves out.
 * @param {ClipboardEvent | DragEvent} event @param {OnFiles} [onFiles] @returns {Set<Loss>}
 */
function receiveFormatted(event, onFiles) {
  const isDrop = event instanceof DragEvent;
  const data = isDrop ? event.dataTransfer : event.clipboardData;
  if (!data?.types.includes("text/html") || (isDrop ? data.files.length > 0 : hasOnlyFiles(data))) return new Set();
  const { root, pictures, files, losses } = readTransfer(data);
  if (root.querySelector("u")) losses.add("underline");
  // The browser's own text is better if there is nothing to add to it, as for source code.
  const letters = (/** @type {string | null} */ text) => text?.replace(/\s/g, "");
  const hasSameText = letters(root.textContent) === letters(data.getData("text/plain"));
  if (!hasSameText || root.querySelector(":not(div, p, br, pre, u)")) {
    event.preventDefault();
    /** @type {HTMLElement} */ (event.currentTarget).focus();
    // Unlike a change of the value, this can be undone.
    document.execCommand("insertText", false, toChatText(root));
  }
  const added = [...pictures, ...files];
  if (added.length > 0 && onFiles) void onFiles(added, false);
  else if (added.length > 0) losses.add("embedded");
  return losses;
}

/** @param {ClipboardEvent | DragEvent} event */
function receiveInForm(event) {
  const losses = receiveFormatted(event);
  if (losses.size > 0) toast(lossText(losses), "bad");
}

/** The attributes with which a form's `textarea` for a message keeps the meaning of what is pasted. */
export const MESSAGE_PASTING = { onPaste: receiveInForm, onDrop: receiveInForm };

/** @param {FieldProps} props */
export function TextField({ handle, value, placeholder, aria, onChange, onFiles }) {
  const losses = useLosses(value);
  const receive = (/** @type {ClipboardEvent | DragEvent} */ event) => losses.show(receiveFormatted(event, onFiles));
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
  return html`<textarea ref=${element} class="composer-text" dir="auto" value=${value} placeholder=${placeholder} ...${aria} onInput=${report}
      onPaste=${receive} onDrop=${receive} />
    ${losses.notice}`;
}
