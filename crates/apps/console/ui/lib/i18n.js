// Translation. Each folder has a `messages.js` with its texts in every language.

import { signal } from "./preact.js";

/** The supported languages, with their own names. */
export const LANGUAGES = { en: "English", de: "Deutsch", "zh-Hans": "简体中文", "zh-Hant": "繁體中文" };

/** @typedef {keyof typeof LANGUAGES} Language */
/** A text with `{name}` placeholders, or its plural forms, which `count` selects. @typedef {string | {one: string, other: string}} Text */

/** Returns the first supported language among some language tags. @param {readonly string[]} tags @returns {Language} */
export function matchLanguage(tags) {
  for (const tag of tags) {
    if (/^zh\b/i.test(tag)) return /^zh[-_](hant|tw|hk|mo)/i.test(tag) ? "zh-Hant" : "zh-Hans";
    if (/^de\b/i.test(tag)) return "de";
    if (/^en\b/i.test(tag)) return "en";
  }
  return "en";
}

/** The page's language. A component that translates a text renders again when it changes. */
export const language = signal(matchLanguage(navigator.languages));

/**
 * Returns the function that translates the keys of `messages`.
 * @template {string} Key
 * @param {Record<Key, Record<Language, Text>>} messages
 */
export function translator(messages) {
  /** @param {Key} key @param {Record<string, string | number>} [values] @param {Language} [lang] */
  return (key, values = {}, lang = language.value) => {
    const text = messages[key][lang];
    const form = typeof text === "string" ? text : values.count === 1 ? text.one : text.other;
    return form.replace(/\{(\w+)\}/g, (_, name) => {
      const value = values[name] ?? "";
      return typeof value === "number" ? value.toLocaleString(lang) : isolate(value);
    });
  };
}

/** Keeps right-to-left text in a value from reordering the sentence around it. @param {string} text */
function isolate(text) {
  const plain = stripBidiControls(text);
  return /[\u0590-\u08ff\ufb1d-\ufefc]/.test(plain) ? `\u2068${plain}\u2069` : plain;
}

/** Removes the characters that override the direction of text, which can disguise a name or a link. @param {string} text */
export function stripBidiControls(text) {
  return text.replace(/[\u202a-\u202e\u2066-\u2069]/g, "");
}
