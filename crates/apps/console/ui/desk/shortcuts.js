// Single-key shortcuts, which work outside text fields, menus and dialogs.

import { preferences } from "../app/preferences.js";
import { Dialog } from "../components/dialog.js";
import { Checkbox } from "../components/field.js";
import { html, useEffect, useRef } from "../lib/preact.js";
import { t } from "./messages.js";

const SHORTCUTS = /** @type {const} */ ([
  ["Y", "keyAccept"],
  ["J", "keyNext"],
  ["K", "keyPrevious"],
  ["R", "keyReply"],
  ["N", "keyNote"],
  ["H", "keyHold"],
  ["T", "transfer"],
  ["C", "consult"],
  ["E", "resolve"],
  ["?", "shortcuts"],
  ["Esc", "keyLeave"],
]);

/** How long a pause ends a run of typing. */
const TYPING_PAUSE_MS = 1_500;

let typingUntilMs = 0;

/**
 * Returns true for a key that is meant as text. If a conversation ends in the middle of a sentence, its composer
 * disappears, and the rest of the sentence must not run as shortcuts.
 * @param {KeyboardEvent} event
 */
function isTyping({ target, key }) {
  const isStray = target === document.body && Date.now() < typingUntilMs;
  typingUntilMs =
    isStray || (target instanceof HTMLTextAreaElement && key !== "Escape") ? Date.now() + TYPING_PAUSE_MS : 0;
  return isStray || (target instanceof Element && !!target.closest("input, textarea, select, [role=menu]"));
}

/**
 * Handles keys, given in lowercase, while the component is shown.
 * @param {Record<string, (() => unknown) | false | undefined>} handlers
 */
export function useShortcuts(handlers) {
  const latest = useRef(handlers);
  latest.current = handlers;
  useEffect(() => {
    /** @param {KeyboardEvent} event */
    function onKeyDown(event) {
      if (isTyping(event) || event.ctrlKey || event.metaKey || event.altKey || event.repeat) return;
      const handler = latest.current[event.key?.toLowerCase()];
      if (!handler || !preferences.shortcuts.peek() || document.querySelector("dialog[open]")) return;
      event.preventDefault();
      handler();
    }
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  }, []);
}

/** @param {{onClose: () => void}} props */
export function ShortcutsDialog({ onClose }) {
  const { shortcuts } = preferences;
  return html`<${Dialog} title=${t("shortcuts")} description=${t("shortcutsText")} onClose=${onClose}>
    <dl class="facts">${SHORTCUTS.map(([key, text]) => html`<dt><kbd>${key}</kbd></dt><dd>${t(text)}</dd>`)}</dl>
    <${Checkbox} label=${t("useShortcuts")} checked=${shortcuts.value} onChange=${() => (shortcuts.value = !shortcuts.value)} />
  <//>`;
}
