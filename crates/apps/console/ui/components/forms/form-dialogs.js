// Dialogs that a function call opens: forms, confirmations, and secrets that are shown once.

import { ApiError } from "../../lib/api/connect.js";
import { html, signal, useRef, useState } from "../../lib/preact.js";
import { Dialog } from "../dialog.js";
import { useDraft } from "./draft.js";
import { Controls } from "./form-controls.js";
import { icon } from "../icon.js";
import { t } from "../messages.js";
import { toast } from "../toast.js";

/** @typedef {import("../../lib/preact.js").Children} Children */
/** @typedef {(onClose: () => void) => Children} DialogView */
/**
 * @template T
 * @typedef {object} FormOptions
 * @property {string} title
 * @property {string} [description]
 * @property {string} [submitLabel]
 * @property {boolean} [danger]
 * @property {boolean} [wide]
 * @property {Children} [intro] Shown above the fields.
 * @property {T} initial
 * @property {import("./draft.js").FieldSpec[]} fields
 * @property {(values: T) => Promise<unknown>} submit
 */

const current = signal(/** @type {DialogView | undefined} */ (undefined));
/** A question that lies over the current dialog. */
const question = signal(/** @type {Children} */ (null));

/** Shows a dialog in place of the current one, or closes it. @param {DialogView} [view] */
export function showDialog(view) {
  current.value = view;
}

export function CurrentDialog() {
  const view = current.value;
  // A dialog that has opened its successor must not close it.
  const shown =
    view && html`<div key=${view} class="dialogs">${view(() => current.peek() === view && showDialog())}</div>`;
  return html`${shown}${question.value}`;
}

/** @template T @param {FormOptions<T> & {onClose: () => void}} props */
function FormDialog({ initial, fields, submit, intro, ...dialog }) {
  const draft = useDraft(initial, fields);
  return html`<${Dialog} ...${dialog} fields=${fields} onSubmit=${() => submit(draft.values)}>${intro}<${Controls} fields=${fields} draft=${draft} /><//>`;
}

/** @template T @param {FormOptions<T>} options */
export function showForm(options) {
  showDialog((onClose) => html`<${FormDialog} ...${options} onClose=${onClose} />`);
}

/**
 * Asks a question in the middle of a save. An open dialog stays beneath it, so a refusal loses no input.
 * @template T @param {Omit<FormOptions<T>, "submit">} options
 * @returns {Promise<T>} Rejects if the user cancels.
 */
export function ask(options) {
  return new Promise((resolve, reject) => {
    const submit = async (/** @type {T} */ values) => resolve(values);
    function onClose() {
      question.value = null;
      reject(new ApiError({ message: t("notConfirmed") }));
    }
    question.value = html`<div class="dialogs"><${FormDialog} ...${options} submit=${submit} onClose=${onClose} /></div>`;
  });
}

/**
 * Asks before a destructive action.
 * @param {string} title @param {string} description @param {string} submitLabel @param {() => Promise<unknown>} submit
 */
export function confirmAction(title, description, submitLabel, submit) {
  showForm({ title, description, submitLabel, submit, danger: true, initial: {}, fields: [] });
}

/** Text with a button that copies it. @param {{label: string, text: string}} props */
export function Copyable({ label, text }) {
  const code = useRef(/** @type {HTMLElement | null} */ (null));
  const [isCopied, setCopied] = useState(false);
  async function copy() {
    if (code.current) getSelection()?.selectAllChildren(code.current);
    // The Clipboard API exists only on secure origins.
    const copied = await navigator.clipboard?.writeText(text).then(
      () => true,
      () => false,
    );
    if (copied || document.execCommand("copy")) setCopied(true);
    else toast(t("copyFailed"), "bad");
  }
  return html`<div class="row copyable" role="group" aria-label=${label}>
    <code ref=${code} class="grow wrap">${text}</code>
    <button type="button" class="btn small" aria-live="polite" onClick=${copy}>
      ${icon(isCopied ? "check" : "copy")}${t(isCopied ? "copied" : "copy")}
    </button>
  </div>`;
}

/** @param {string} title @param {string} secret */
export function showSecret(title, secret) {
  showDialog(
    (onClose) => html`<${Dialog} title=${title} description=${t("shownOnce")} onClose=${onClose}>
      <${Copyable} label=${title} text=${secret} />
    <//>`,
  );
}
