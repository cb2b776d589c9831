// The inbox's actions by keyboard: under their shortcuts, in the palette, and in the list of shortcuts.

import { useCommands } from "../app/commands.js";
import { useShortcuts } from "../app/shortcuts.js";
import { Dialog } from "../components/dialog.js";
import { keyNames } from "../lib/keys.js";
import { html, useRef } from "../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {import("../lib/keys.js").Shortcut} Shortcut */
/** Something that a button or a menu, the palette and possibly a shortcut do. @typedef {import("../components/menu.js").MenuItem & {label: string, key?: Shortcut}} Action */

/** The descriptions of the shortcuts. Those of a call are on its buttons. */
const DESCRIPTIONS = /** @type {const} */ ([
  ["accept", "keyAccept"],
  ["palette", "keyPalette"],
  ["next", "keyNext"],
  ["previous", "keyPrevious"],
  ["select", "keySelect"],
  ["filter", "keyFilter"],
  ["pick", "pick"],
  ["assign", "assign"],
  ["reply", "keyReply"],
  ["note", "keyNote"],
  ["forward", "forward"],
  ["merge", "merge"],
  ["resolve", "resolve"],
  ["wait", "waitForCustomer"],
  ["snooze", "snooze"],
  ["reopen", "reopen"],
  ["hold", "keyHold"],
  ["transfer", "transfer"],
  ["consult", "consult"],
  ["print", "print"],
  ["undo", "undoLast"],
  ["help", "shortcuts"],
]);

/** Offers actions in the palette and under their shortcuts while the component is shown. Returns those that are not falsy. @param {(Action | false | undefined | "")[]} candidates */
export function useActions(candidates) {
  const actions = candidates.filter((action) => typeof action === "object");
  const latest = useRef(actions);
  latest.current = actions;
  useShortcuts(Object.fromEntries(actions.flatMap(({ key, onSelect }) => (key ? [[key, onSelect]] : []))));
  const commands = actions.map(({ label, key }) => ({
    id: `inbox ${label}`,
    label,
    shortcut: key && keyNames(key),
    run: () => latest.current.find((action) => action.label === label)?.onSelect(),
  }));
  useCommands(commands, [JSON.stringify(commands)]);
  return actions;
}

/** @param {string[][]} rows Keys with their descriptions. */
function keyList(rows) {
  return html`<dl class="facts keys" tabindex="0">${rows.map(([keys, text]) => html`<dt><kbd>${keys}</kbd></dt><dd>${text}</dd>`)}</dl>`;
}

/** @param {{onClose: () => void}} props */
export function ShortcutsDialog({ onClose }) {
  const inComposer = [
    ["Enter", t("keySendChat")],
    [keyNames("send"), t("keySendMail")],
    [keyNames("bold"), t("bold")],
    [keyNames("italic"), t("italic")],
    ["/", t("cannedReplies")],
    ["@", t("mentionColleague")],
    ["Esc", t("keyLeave")],
  ];
  return html`<${Dialog} wide title=${t("shortcuts")} description=${t("shortcutsText")} onClose=${onClose}>
    ${keyList(DESCRIPTIONS.map(([name, text]) => [keyNames(name), t(text)]))}
    <h3>${t("textShortcutsText")}</h3>${keyList(inComposer)}
  <//>`;
}
