// Shows text from customers and colleagues harmlessly.

import { stripBidiControls } from "../../lib/i18n.js";
import { html, signal } from "../../lib/preact.js";

const TONES = ["blue", "teal", "violet", "rose"];

/** Returns a name or another short value, isolated from the direction of the text around it. @param {string} text */
export function plain(text) {
  return html`<bdi>${stripBidiControls(text)}</bdi>`;
}

/** Guesses a message's language from its script, so that the browser picks the right glyphs and voice. @param {string} text @param {string} declared */
function languageOf(text, declared) {
  const isCjk = /[\u3040-\u30ff\u3400-\u9fff\uac00-\ud7af]/.test(text);
  return isCjk === /^(zh|ja|ko)\b/.test(declared) ? declared || undefined : isCjk ? "zh" : "en";
}

const richText = signal(/** @type {typeof import("./rich-text.js") | undefined} */ (undefined));
/** @type {Promise<unknown> | undefined} */
let loading;

/** Loads what finds links and formatting. Until then, messages are plain text. */
export function loadRichText() {
  loading ??= import("./rich-text.js").then((module) => (richText.value = module), console.error);
  return loading;
}

/** Removes the marks of chat formatting, for a preview. @param {string} text */
export function stripFormatting(text) {
  const rich = richText.value;
  return rich ? rich.textOf(rich.format(text, false, (part) => part)) : text;
}

/**
 * A message's text with its line breaks, safe links and, unless it `isVerbatim`, chat formatting. `lang` is the
 * conversation's language tag, and `decorate` can mark up the parts that are not links.
 * @param {{text: string, lang?: string, isVerbatim?: boolean, decorate?: import("./rich-text.js").Decorate}} props
 */
export function MessageText({ text, lang = "", isVerbatim = false, decorate = (part) => part }) {
  void loadRichText();
  const safe = stripBidiControls(text);
  const parts = richText.value?.format(safe, isVerbatim, decorate) ?? decorate(safe);
  return html`<span class="message-text" dir="auto" lang=${languageOf(text, lang)}>${parts}</span>`;
}

/** A person's initials on a color that depends on the name. @param {{name: string, size?: "" | "s" | "m" | "l"}} props */
export function Avatar({ name, size = "" }) {
  const letters = (name.match(/(?<![\p{L}\p{N}])\p{L}/gu) ?? ["?"]).slice(0, /^\p{Script=Han}/u.test(name) ? 1 : 2);
  const hash = [...name].reduce((sum, letter) => sum + (letter.codePointAt(0) ?? 0), 0);
  return html`<span class="avatar ${size} ${TONES[hash % TONES.length]}" aria-hidden="true">${letters.join("").toUpperCase()}</span>`;
}
