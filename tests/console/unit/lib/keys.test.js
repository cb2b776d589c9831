// What a key press means on different keyboards.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";

import {
  SHORTCUTS,
  ariaKeys,
  keyNames,
  shortcutOf,
  typesCharacter,
} from "../../../../crates/apps/console/ui/lib/keys.js";

const PAGES = new URL("../../../../crates/apps/console/ui/", import.meta.url);

/** `held` names the modifiers, and `letter` is the one that the browser derives from the layout. */
function press(held, key, code, letter) {
  const has = (name) => held.split("+").includes(name);
  return {
    key,
    code,
    keyCode: typeof letter === "string" ? letter.charCodeAt(0) : letter,
    altKey: has("Alt"),
    ctrlKey: has("Control"),
    metaKey: has("Meta"),
    shiftKey: has("Shift"),
    isComposing: has("Composing"),
    getModifierState: has,
  };
}

test("a shortcut follows the letter on the key, or its place if the layout has no Latin letters", () => {
  for (const [layout, event, name, isApple = false] of [
    ["US", press("Alt", "e", "KeyE", "E"), "resolve"],
    ["US with Caps Lock", press("Alt", "E", "KeyE", "E"), "resolve"],
    ["German", press("Alt", "z", "KeyY", "Z"), "undo"],
    ["AZERTY", press("Alt", "a", "KeyQ", "A"), "assign"],
    ["AZERTY", press("Alt", ",", "KeyM", 188), undefined],
    ["Dvorak", press("Alt", "e", "KeyD", "E"), "resolve"],
    ["Dvorak", press("Alt", ".", "KeyE", 190), undefined],
    ["Russian", press("Alt", "у", "KeyE", "E"), "resolve"],
    ["Russian", press("Control", "л", "KeyK", "K"), "palette"],
    ["Russian", press("Control", "и", "KeyB", "B"), "bold"],
    ["Russian", press("Alt+Shift", "Ь", "KeyM", "M"), "mute"],
    ["Hebrew", press("Alt", "'", "KeyW", "W"), "wait"],
    ["Pinyin", press("Alt", "Process", "KeyE", 229), "resolve"],
    ["a Mac's keyboard elsewhere", press("Alt", "¥", "KeyY", "Y"), "accept"],
    ["Mac", press("Control+Alt", "¥", "KeyY", "Y"), "accept", true],
    ["Mac", press("Control+Alt", "Dead", "KeyE", "E"), "resolve", true],
    ["German Mac", press("Control+Alt", "¥", "KeyY", "Z"), "undo", true],
    ["Mac", press("Control+Alt+Shift", "Â", "KeyM", "M"), "mute", true],
    ["Mac", press("Meta", "k", "KeyK", "K"), "palette", true],
  ])
    assert.equal(shortcutOf(event, { isApple }), name, `${layout}: ${event.key}`);
});

test("a key that types is no shortcut", () => {
  for (const [layout, event, isApple = false] of [
    ...[..."abcdefghijklmnopqrstuvwxyz/?"].map((key) => ["US", press("", key, `Key${key}`, key.toUpperCase())]),
    ["US", press("Shift", "E", "KeyE", "E")],
    ["German on Windows", press("Control+Alt", "€", "KeyE", "E")],
    ["Polish", press("AltGraph", "ę", "KeyE", "E")],
    ["Polish", press("Alt+AltGraph+Shift", "Ę", "KeyE", "E")],
    ["US International", press("Alt+AltGraph", "ü", "KeyY", "Y")],
    ["French", press("", "Dead", "BracketLeft", 221)],
    ["Pinyin", press("", "Process", "KeyE", 229)],
    ["a Mac's keyboard elsewhere", press("Alt", "ś", "KeyS", "S")],
    ["Polish Mac", press("Alt", "ę", "KeyE", "E"), true],
    ["Polish Mac", press("Alt+Shift", "Ę", "KeyE", "E"), true],
    ["German Mac", press("Alt", "@", "KeyL", "L"), true],
    ["Mac", press("Alt", "Dead", "KeyN", "N"), true],
  ]) {
    assert.equal(shortcutOf(event, { isApple }), undefined, `${layout}: ${event.key}`);
    assert.ok(typesCharacter(event, isApple), `${layout}: ${event.key}`);
  }
});

test("Option+Y accepts an offer, but types its character for someone who is writing", () => {
  const event = press("Alt", "¥", "KeyY", "Y");
  assert.equal(shortcutOf(event, { isApple: true, isWriting: false }), "accept");
  assert.equal(shortcutOf(event, { isApple: true, isWriting: true }), undefined);
});

test("an input method's composition and a Mac's editing keys are left alone", () => {
  assert.equal(shortcutOf(press("Alt+Composing", "Process", "KeyE", 229), { isApple: false }), undefined);
  for (const key of "ekb")
    assert.equal(shortcutOf(press("Control", key, "", key.toUpperCase()), { isApple: true }), undefined);
});

test("each shortcut has keys of its own, which have the platform's names", () => {
  const names = Object.keys(SHORTCUTS);
  for (const isApple of [false, true])
    assert.equal(new Set(names.map((name) => ariaKeys(name, isApple))).size, names.length);
  assert.deepEqual([keyNames("resolve", false), keyNames("send", false)], ["Alt E", "Ctrl Enter"]);
  assert.deepEqual([keyNames("resolve", true), keyNames("send", true)], ["⌃ ⌥ E", "⌘ Enter"]);
});

test("no screen listens for shortcuts by itself, or names a modifier", () => {
  // The others take only Escape, or the digits of the keypad's dialog.
  const listeners = /^(app\/shortcuts|wallboard\/toolbar|inbox\/voice\/dialogs|widget\/main)\.js$/;
  const scripts = readdirSync(PAGES, { recursive: true }).filter((file) => /^(?!vendor).*\.js$/.test(file));
  const offenders = scripts.filter((file) => {
    const source = readFileSync(new URL(file, PAGES), "utf8");
    const listens = source.includes('addEventListener("keydown"') && !listeners.test(file);
    return listens || /(<kbd[^>]*>|aria-keyshortcuts=")(Ctrl|Control|Alt)/.test(source);
  });
  assert.deepEqual(offenders, []);
});
