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

/** Handles keys, given in lowercase, while the component is shown. @param {Record<string, (() => unknown) | false | undefined>} handlers */
export function useShortcuts(handlers) {
  const latest = useRef(handlers);
  latest.current = handlers;
  useEffect(() => {
    /** @param {KeyboardEvent} event */
    function onKeyDown(event) {
      if (!preferences.shortcuts.peek() || event.ctrlKey || event.metaKey || event.altKey || event.repeat || event.isComposing) return;
      const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, [role=menu]");
      const handler = latest.current[event.key?.toLowerCase()];
      if (!handler || isTyping || document.querySelector("dialog[open]")) return;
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
