// Shows an article's rendered Markdown. Its styles are in `markup.css`.
//
// Invariant: tags and attributes come only from this file, so the tree cannot carry a script.

import { loadPublicFile } from "../../lib/api/attachments.js";
import { connection } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { stripBidiControls } from "../../lib/i18n.js";
import { h, html } from "../../lib/preact.js";

/** @type {Partial<Record<knowledge.MarkupKind, string>>} */
const TAGS = {
  MARKUP_KIND_PARAGRAPH: "p",
  MARKUP_KIND_BULLET_LIST: "ul",
  MARKUP_KIND_LIST_ITEM: "li",
  MARKUP_KIND_QUOTE: "blockquote",
  MARKUP_KIND_CODE_BLOCK: "pre",
  MARKUP_KIND_CODE: "code",
  MARKUP_KIND_EMPHASIS: "em",
  MARKUP_KIND_STRONG: "strong",
  MARKUP_KIND_LINE_BREAK: "br",
  MARKUP_KIND_RULE: "hr",
  MARKUP_KIND_TABLE_ROW: "tr",
  MARKUP_KIND_TABLE_HEADER: "th",
  MARKUP_KIND_TABLE_CELL: "td",
};

/** Returns a link's absolute URL, or nothing if it is neither a web page nor an email address. @param {string} url @param {string} base */
function resolve(url, base) {
  const target = URL.canParse(url, base) ? new URL(url, base).href : "";
  return /^(https?|mailto):/.test(target) ? target : undefined;
}

/** @param {{path: string, text: string}} props */
function Picture({ path, text }) {
  return html`<img src=${useQuery((signal) => loadPublicFile(path, signal), [path]).data} alt=${text} />`;
}

/** @param {knowledge.Markup} node @param {string} base @returns {import("../../lib/preact.js").Children} */
function draw({ kind, text, url, number, children }, base) {
  const content = [stripBidiControls(text), children.map((child) => draw(child, base))];
  switch (kind) {
    case "MARKUP_KIND_HEADING":
      return h(`h${Math.min(4, Math.max(2, number))}`, null, content);
    case "MARKUP_KIND_STEP_LIST":
      return html`<ol start=${number}>${content}</ol>`;
    case "MARKUP_KIND_LINK":
      return html`<a href=${resolve(url, base)} target="_blank" rel="noopener noreferrer">${content}</a>`;
    case "MARKUP_KIND_IMAGE":
      return url.startsWith("/help/images/") ? html`<${Picture} path=${url} text=${text} />` : content;
    case "MARKUP_KIND_TABLE":
      return html`<div class="wide" tabindex="0"><table><tbody>${content}</tbody></table></div>`;
    default:
      return TAGS[kind] ? h(TAGS[kind], null, content) : content;
  }
}

/** `url` is the article's address in the help center, for relative links. @param {{nodes: knowledge.Markup[], lang: string, url?: string}} props */
export function Markup({ nodes, lang, url }) {
  const base = url || `${connection.url.value}/help/${lang}/`;
  return html`<div class="markup" lang=${lang} dir="auto">${nodes.map((node) => draw(node, base))}</div>`;
}
