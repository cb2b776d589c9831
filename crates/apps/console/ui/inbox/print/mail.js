// Redraws mails as plain elements of the page, because a browser cuts through the lines of a frame at each page break.
//
// Invariant: the HTML is parsed only by the sandboxed page. Nothing but text, and the listed elements, attributes and
// styles, is taken from there. No remote image is loaded.

import { isImage } from "../../lib/api/attachments.js";
import { connection } from "../../lib/api/connection.js";
import { SANDBOX, mailFrameUrl } from "../../lib/mail-frames.js";
import { h } from "../../lib/preact.js";
import { fetchSignedUrl } from "../../lib/api/ticket-files.js";
import { inlineImageUrl } from "../timeline/frame.js";

/** @typedef {import("../../lib/preact.js").Children} Children */

const TAGS = new Set(
  `b blockquote br caption center code dd del div dl dt em font h1 h2 h3 h4 h5 h6 hr i ins li ol p pre s small strike
  strong sub sup table tbody td tfoot th thead tr u ul`.split(/\s+/),
);
const ATTRIBUTES = ["align", "bgcolor", "border", "color", "colspan", "dir", "rowspan", "start", "type", "value"];
const STYLES = /** @type {const} */ ([
  "backgroundColor",
  "border",
  "color",
  "display",
  "fontStyle",
  "fontWeight",
  "listStyleType",
  "textAlign",
  "textDecoration",
]);
/** The number of mails that are read at the same time. */
const READS_MAX = 6;

/** @param {Node} node @param {Map<string, string>} images The addresses to show, by those in the mail. @returns {Children} */
function redraw(node, images) {
  if (node.nodeType === Node.TEXT_NODE) return node.textContent;
  if (node.nodeType !== Node.ELEMENT_NODE) return null;
  const element = /** @type {HTMLElement} */ (node);
  const { localName } = element;
  if (localName === "style") return null;
  if (localName === "img") {
    const src = images.get(element.getAttribute("src") ?? "");
    const alt = element.getAttribute("alt") ?? "";
    return src ? h("img", { src, alt, width: element.getAttribute("width") ?? undefined }) : alt;
  }
  const attributes = ATTRIBUTES.filter((name) => element.hasAttribute(name)).map((name) => [
    name,
    element.getAttribute(name),
  ]);
  const style = Object.fromEntries(STYLES.map((name) => [name, element.style?.[name] ?? ""]));
  const children = [...element.childNodes].map((child) => redraw(child, images));
  return h(TAGS.has(localName) ? localName : "span", { ...Object.fromEntries(attributes), style }, children);
}

/** Returns an inline image as a `data:` address, which needs no cleaning up. @param {string} url @returns {Promise<string>} */
async function readImage(url) {
  const content = await fetchSignedUrl(async () => url).catch(() => undefined);
  if (!content || !isImage({ contentType: content.type })) return "";
  return new Promise((resolve) => {
    const reader = new FileReader();
    reader.onloadend = () => resolve(String(reader.result ?? ""));
    reader.readAsDataURL(content);
  });
}

/** @param {Document} parser @param {tickets.GetTicketMailResponse} mail */
async function redrawMail(parser, mail) {
  // A template's content loads nothing.
  const template = parser.createElement("template");
  template.innerHTML = mail.html;
  const images = new Map();
  for (const image of template.content.querySelectorAll("img")) {
    const source = image.getAttribute("src") ?? "";
    const url = inlineImageUrl(mail, source);
    if (url && !images.has(source)) images.set(source, await readImage(url));
    else if (source.startsWith("data:")) images.set(source, source);
  }
  return [...template.content.childNodes].map((node) => redraw(node, images));
}

/**
 * Returns the formatted bodies of a ticket's mails with their quoted history, by sequence number. Those that cannot be
 * read are left out.
 * @param {string} ticketId @param {number[]} sequences
 */
export async function loadMails(ticketId, sequences) {
  /** @type {Map<number, Children>} */
  const bodies = new Map();
  const frame = Object.assign(document.createElement("iframe"), {
    hidden: true,
    sandbox: SANDBOX,
    src: mailFrameUrl(false),
  });
  await new Promise((onload) => document.head.append(Object.assign(frame, { onload })));
  const parser = frame.contentDocument;
  const waiting = [...sequences];
  async function readWaiting() {
    for (let sequence = waiting.shift(); parser && sequence; sequence = waiting.shift()) {
      const mail = await connection.call("TicketService/GetTicketMail", { ticketId, sequence }).catch(() => undefined);
      if (mail?.html) bodies.set(sequence, await redrawMail(parser, mail));
    }
  }
  await Promise.all(Array.from({ length: READS_MAX }, readWaiting)).finally(() => frame.remove());
  return bodies;
}
