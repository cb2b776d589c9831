// Shows text from customers and colleagues harmlessly.

import { stripBidiControls } from "../lib/i18n.js";
import { html } from "../lib/preact.js";

/** An HTTP or HTTPS link, without the punctuation that follows it in a sentence. */
const LINK = /(https?:\/\/[!#-;=?-~]{0,2000}[\w/=#&%~+-])/;
/** Whole words within one line that are marked as `**bold**`, `_italic_` or code. */
const STYLED =
  /(?<![^\s([{"'\u2000-\u{10ffff}])(?:\*\*(?!\s)[^*\n]+(?<!\s)\*\*|(?<!\p{L})_(?!\s)(?:[^_\n]|(?<=\w)_(?=\w))+(?<!\s)_|`(?!\s)[^`\n]+(?<!\s)`)(?![.,:]?\w)/u;
const MARKED = new RegExp(`(${LINK.source.slice(1, -1)}|${STYLED.source})`, "u");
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

/** @param {string} url */
function link(url) {
  // A link such as https://bank.example@evil.example hides its real host.
  if (/^https?:\/\/[^/?#]*[@\\]/.test(url)) return url;
  return html`<a href=${url} target="_blank" rel="noopener noreferrer nofollow ugc">${url}</a>`;
}

/** @typedef {(part: string) => import("../lib/preact.js").Children} Decorate */

/** @param {string} text @param {RegExp} pattern @param {Decorate} decorate @returns {import("../lib/preact.js").Children[]} */
function format(text, pattern, decorate) {
  return text.split(pattern).map((part, at) => {
    if (at % 2 === 0) return decorate(part);
    if (part[0] === "*") return html`<b>${format(part.slice(2, -2), pattern, decorate)}</b>`;
    if (part[0] === "_") return html`<i>${format(part.slice(1, -1), pattern, decorate)}</i>`;
    return part[0] === "`" ? html`<code>${part.slice(1, -1)}</code>` : link(part);
  });
}

/**
 * A message's text with its line breaks, safe links and, unless it `isVerbatim`, chat formatting. `lang` is the
 * conversation's language tag, and `decorate` can mark up the parts that are not links.
 * @param {{text: string, lang?: string, isVerbatim?: boolean, decorate?: Decorate}} props
 */
export function MessageText({ text, lang = "", isVerbatim, decorate = (part) => part }) {
  const parts = format(stripBidiControls(text), isVerbatim ? LINK : MARKED, decorate);
  return html`<span class="message-text" dir="auto" lang=${languageOf(text, lang)}>${parts}</span>`;
}

/** Separates the `> ` lines at the end of a mail from its new part, unless it has no other lines. @param {string} text */
export function splitQuote(text) {
  const lines = text.trimEnd().split("\n");
  const start = lines.findLastIndex((line) => !/^>( |$)/.test(line)) + 1;
  if (start === 0 || start === lines.length) return { own: text, quote: "" };
  return {
    own: lines.slice(0, start).join("\n").trimEnd(),
    quote: lines
      .slice(start)
      .map((line) => line.slice(2))
      .join("\n"),
  };
}

/** A person's initials on a color that depends on the name. @param {{name: string, size?: "" | "s" | "m" | "l", children?: import("../lib/preact.js").Children}} props */
export function Avatar({ name, size = "", children }) {
  const letters = (name.match(/(?<![\p{L}\p{N}])\p{L}/gu) ?? ["?"]).slice(0, /^\p{Script=Han}/u.test(name) ? 1 : 2);
  const hash = [...name].reduce((sum, letter) => sum + (letter.codePointAt(0) ?? 0), 0);
  return html`<span class="avatar ${size} ${TONES[hash % TONES.length]}" aria-hidden="true">${letters.join("").toUpperCase()}${children}</span>`;
}
