// The console's keyboard shortcuts, and what a key press means on any keyboard.
//
// Invariant: a key that types a character is no shortcut. Each has a modifier with which nothing is typed: Alt, but not
// AltGr, and on Apple's keyboards, where Option types, Control and Option. The one exception is Option+Y, which
// also accepts an offer while the user is not writing.

const IS_APPLE = /Mac|iPhone|iPad/.test(globalThis.navigator?.platform ?? "");

/** The modifiers of each family of shortcuts, by their names in `aria-keyshortcuts`. */
const FAMILIES = {
  command: { other: ["Control"], apple: ["Meta"] },
  action: { other: ["Alt"], apple: ["Control", "Alt"] },
  call: { other: ["Alt", "Shift"], apple: ["Control", "Alt", "Shift"] },
};

/** The family and the key of each shortcut. */
export const SHORTCUTS = /** @type {const} */ ({
  palette: ["command", "K"],
  bold: ["command", "B"],
  italic: ["command", "I"],
  send: ["command", "Enter"],
  print: ["command", "P"],
  accept: ["action", "Y"],
  next: ["action", "J"],
  previous: ["action", "K"],
  select: ["action", "X"],
  filter: ["action", "L"],
  pick: ["action", "P"],
  reply: ["action", "R"],
  forward: ["action", "F"],
  note: ["action", "N"],
  resolve: ["action", "E"],
  wait: ["action", "W"],
  snooze: ["action", "S"],
  reopen: ["action", "O"],
  assign: ["action", "A"],
  merge: ["action", "M"],
  hold: ["action", "H"],
  transfer: ["action", "T"],
  consult: ["action", "C"],
  undo: ["action", "Z"],
  help: ["action", "I"],
  mute: ["call", "M"],
  holdCall: ["call", "H"],
  transferCall: ["call", "T"],
  keypad: ["call", "K"],
  hangUp: ["call", "E"],
});

/** @typedef {keyof typeof SHORTCUTS} Shortcut */
/** @typedef {Pick<KeyboardEvent, "key" | "code" | "keyCode" | "altKey" | "ctrlKey" | "metaKey" | "shiftKey" | "isComposing" | "getModifierState">} KeyPress */

/** The `keyCode` of a key that an input method handles. */
const INPUT_METHOD = 229;
/** @type {Record<string, string>} */
const APPLE_SIGNS = { Control: "⌃", Alt: "⌥", Shift: "⇧", Meta: "⌘" };

/** @param {Shortcut} name @param {boolean} isApple */
const modifiersOf = (name, isApple) => FAMILIES[SHORTCUTS[name][0]][isApple ? "apple" : "other"];

/** Returns the Latin letter on a key, in the user's layout if that has one. @param {KeyPress} event */
function letterOf({ key = "", keyCode, code }) {
  if (key === "Enter") return key;
  if (/^[a-z]$/i.test(key)) return key.toUpperCase();
  if (keyCode >= 65 && keyCode <= 90) return String.fromCharCode(keyCode);
  const isUnknown = (!keyCode || keyCode === INPUT_METHOD) && !/^[ -~]$/.test(key);
  return isUnknown ? /^Key([A-Z])$/.exec(code)?.[1] : undefined;
}

/** Returns true for a key press that types a character, or begins one. @param {KeyPress} event */
export function typesCharacter(event, isApple = IS_APPLE) {
  const { key = "", altKey, ctrlKey, metaKey } = event;
  if (metaKey || ([...key].length !== 1 && key !== "Dead" && key !== "Process")) return false;
  if (isApple) return !ctrlKey;
  // Windows can report AltGr as Control and Alt.
  if (event.getModifierState("AltGraph") || altKey === ctrlKey) return true;
  // Alt leaves a letter as it is, unless the keyboard is a Mac's, as in a remote session.
  return altKey && (key === "Dead" || /^(?![ -~])[\p{Script=Latin}\p{S}\p{P}]$/u.test(key));
}

/** Returns the shortcut that a key press stands for, if any. @param {KeyPress} event */
export function shortcutOf(event, { isWriting = true, isApple = IS_APPLE } = {}) {
  if (event.isComposing) return undefined;
  const held = { Control: event.ctrlKey, Alt: event.altKey, Shift: event.shiftKey, Meta: event.metaKey };
  const pressed = Object.entries(held).flatMap(([modifier, isHeld]) => (isHeld ? [modifier] : []));
  const letter = letterOf(event);
  const isAltY = letter === "Y" && pressed.join() === "Alt";
  if (isAltY && (isApple ? !isWriting : !event.getModifierState("AltGraph"))) return "accept";
  if (typesCharacter(event, isApple)) return undefined;
  /** @param {Shortcut} name */
  function isPressed(name) {
    const [family, key] = SHORTCUTS[name];
    if (key !== letter) return false;
    // People who change between keyboards press either key.
    if (family === "command" && pressed.join() === "Meta") return true;
    return pressed.join() === modifiersOf(name, isApple).join();
  }
  return /** @type {Shortcut[]} */ (Object.keys(SHORTCUTS)).find(isPressed);
}

/** Returns a shortcut's keys as the keyboard shows them. @param {Shortcut} name */
export function keyNames(name, isApple = IS_APPLE) {
  const nameOf = (/** @type {string} */ modifier) =>
    isApple ? APPLE_SIGNS[modifier] : modifier.replace("Control", "Ctrl");
  return [...modifiersOf(name, isApple).map(nameOf), SHORTCUTS[name][1]].join(" ");
}

/** Returns a shortcut's value for `aria-keyshortcuts`. @param {Shortcut} name */
export const ariaKeys = (name, isApple = IS_APPLE) => [...modifiersOf(name, isApple), SHORTCUTS[name][1]].join("+");
