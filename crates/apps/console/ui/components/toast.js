// Short confirmations and errors in the corner of the window.

import { ApiError } from "../lib/api/connect.js";
import { html, signal } from "../lib/preact.js";
import { icon } from "./icon.js";
import { t } from "./messages.js";
import { errorText } from "./states.js";

/** A button in a toast, which is then shown for `durationMs`. @typedef {{label: string, run: () => unknown, durationMs: number}} Action */

const TOASTS_MAX = 3;
const toasts = signal(/** @type {{text: string, tone: "ok" | "bad" | "accent", action?: Action}[]} */ ([]));

/** @param {object} entry */
const dismiss = (entry) => (toasts.value = toasts.peek().filter((other) => other !== entry));

/** Returns a function that removes it early. @param {string} text @param {"ok" | "bad" | "accent"} [tone] @param {Action} [action] */
export function toast(text, tone = "ok", action = undefined) {
  const entry = { text, tone, action };
  const shown = toasts.peek();
  // One with an action, such as Undo, is the last to make room.
  if (shown.length >= TOASTS_MAX) dismiss(shown.find((other) => !other.action) ?? shown[0] ?? entry);
  toasts.value = [...toasts.peek(), entry];
  setTimeout(() => dismiss(entry), action?.durationMs ?? (tone === "bad" ? 10_000 : 4_000));
  return () => void dismiss(entry);
}

/** Shows a failed call. Use it as `call(...).catch(toastError)`. @param {unknown} error */
export function toastError(error) {
  if (!(error instanceof ApiError)) throw error;
  toast(errorText(error), "bad");
}

export function Toasts() {
  return html`<div class="toasts" role="status">
    ${toasts.value.map(
      (entry) => html`<div key=${entry} class="toast ${entry.tone}">
        ${icon(entry.tone === "bad" ? "circle-alert" : entry.tone === "ok" ? "circle-check" : "info")}
        <p class="grow wrap">${entry.text}</p>
        ${
          entry.action &&
          html`<button type="button" class="btn small" onClick=${() => {
            dismiss(entry);
            entry.action?.run();
          }}>${entry.action.label}</button>`
        }
        <button type="button" class="btn small square ghost" aria-label=${t("close")} onClick=${() => dismiss(entry)}>${icon("x")}</button>
      </div>`,
    )}
  </div>`;
}
