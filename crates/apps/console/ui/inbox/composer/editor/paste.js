// Reads pasted and dropped HTML into the few elements that a mail needs.
//
// Invariant: meaningful formatting is either kept or reported as a `Loss`. The result is built from new elements,
// so no element or attribute of the source reaches the page unless this module copies it.

import DOMPurify from "../../../vendor/dompurify.js";
import { withoutStyles } from "../mail/mail.js";
import { nestWebWordLists, restoreWordLists } from "./paste-lists.js";
import { isHidden, lookOf, stylesOf } from "./paste-styles.js";

/** @typedef {import("./paste-styles.js").Look} Look */
/** @typedef {import("../draft/uploads.js").Source} Source */
/** @typedef {"pictures" | "embedded" | "hidden" | "links" | "colors" | "symbols" | "underline"} Loss */
/** The `data-upload` of an image in `root` is its index in `pictures`. @typedef {{root: HTMLElement, pictures: Source[], losses: Set<Loss>}} Pasted */
/** Returns the content of an image that does not carry it. @typedef {(image: Element) => Source | undefined} FindPicture */
/** @typedef {Pasted & {styleOf: (element: Element) => CSSStyleDeclaration, findPicture: FindPicture}} Reading */

const EMBEDDED = ["audio", "canvas", "embed", "iframe", "math", "object", "svg", "video"];
const KEPT = /^(?:blockquote|h[1-3]|hr|li|ol|p|pre|table|tbody|td|th|thead|tr|ul)$/;
const OTHER_BLOCKS =
  /^(?:address|article|aside|center|d[dlt]|details|div|fieldset|fig.+|footer|form|header|main|nav|section|summary)$/;
/** @type {Record<string, string | undefined>} */
const RENAMED = { h4: "h3", h5: "h3", h6: "h3", tfoot: "tbody", caption: "div" };
/** @type {Record<string, string | undefined>} */
const LIST_TYPES = {
  "lower-alpha": "a",
  "lower-latin": "a",
  "upper-alpha": "A",
  "upper-latin": "A",
  "lower-roman": "i",
  "upper-roman": "I",
};
/** The letters that Outlook shows as signs with the font Wingdings. @type {Record<string, string | undefined>} */
const SIGNS = { J: "☺", K: "😐", L: "☹", à: "→", è: "→", ß: "←", ü: "✓", û: "✗", þ: "☑", ý: "☒", "§": "▪", "·": "•" };

/** Parses HTML in a document that runs and loads nothing. @param {string} markup */
function parse(markup) {
  const body = DOMPurify.sanitize(withoutStyles(markup), {
    ADD_TAGS: EMBEDDED,
    ADD_URI_SAFE_ATTR: ["data-style", "href", "src"],
    FORBID_TAGS: ["template", "title"],
    RETURN_DOM: true,
  });
  return body instanceof Element ? body : document.createElement("div");
}

/** @param {string} type @param {number[] | Uint8Array<ArrayBuffer>} bytes */
const imageFile = (type, bytes) => new File([Uint8Array.from(bytes)], `image.${type}`, { type: `image/${type}` });

/** Returns the picture in a `data:` URL. @param {string} url */
function embeddedPicture(url) {
  const [, type, base64 = ""] = /^data:image\/(png|jpe?g|gif|webp);base64,([\w+/=\s]+)$/i.exec(url) ?? [];
  try {
    return type
      ? imageFile(
          type.toLowerCase(),
          Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0)),
        )
      : undefined;
  } catch {
    // The caller reports a damaged picture as lost.
    return undefined;
  }
}

/** Returns the pictures of an RTF document. Word's HTML only names temporary files for them. @param {string} rtf */
function rtfPictures(rtf) {
  const pictures = rtf.matchAll(/\\(png|jpeg)blip.{0,400}?((?:89504e47|ffd8ff)[\da-f\s]+)\}/gis);
  return [...pictures].map(([, type = "", hex = ""]) =>
    imageFile(
      type,
      (hex.match(/[\da-f]{2}/gi) ?? []).map((byte) => Number.parseInt(byte, 16)),
    ),
  );
}

/** Appends a node inside the elements for its look, which it shares with the node before it. @param {Element} parent @param {Node | string} node @param {Look} look @param {Reading} reading */
function appendStyled(parent, node, look, { losses }) {
  const href = /^(?:https?:\/\/|mailto:|tel:)/i.test(look.href ?? "") ? look.href : undefined;
  if (look.href && !href && !look.href.startsWith("#")) losses.add("links");
  const isCode = look.isCode && !parent.closest("pre");
  const underline = look.underline && !look.href;
  const tags = [
    href && "a",
    look.strike && "s",
    look.isBold && "b",
    look.isItalic && "i",
    underline && "u",
    look.script,
    isCode && "code",
  ];
  let target = parent;
  for (const tag of tags) {
    if (!tag) continue;
    const last = target.lastChild;
    const isSame =
      last instanceof Element && last.localName === tag && (tag !== "a" || last.getAttribute("href") === href);
    target = isSame ? last : target.appendChild(document.createElement(tag));
    if (tag === "a" && href) target.setAttribute("href", href);
  }
  target.append(node);
}

/** @param {string} data @param {Element} parent @param {Look} look @param {Reading} reading */
function readText(data, parent, look, reading) {
  const { losses } = reading;
  const isBlank = !data.trim();
  if (look.isInvisible) return void (isBlank || losses.add("hidden"));
  if (isBlank && /^(?:table|thead|tbody|tr|ul|ol)$/.test(parent.localName)) return;
  if (look.isColored && !isBlank && !look.href && !look.isCode && !parent.closest("pre")) losses.add("colors");
  let text = data;
  if (look.isSymbol)
    text = text.replace(/[^\s\d]/gu, (letter) => {
      if (!SIGNS[letter]) losses.add("symbols");
      return SIGNS[letter] ?? letter;
    });
  if (parent.closest("pre")) return appendStyled(parent, text, look, reading);
  const spaced = look.keepsSpaces ? text.replace(/\t| (?= )/g, "\u00a0") : text.replace(/[ \t\r\n]+/g, " ");
  for (const [at, line] of spaced.split(/\r?\n/).entries()) {
    if (at > 0) parent.append(document.createElement("br"));
    if (line) appendStyled(parent, line, look, reading);
  }
}

/** @param {Element} source @param {Element} parent @param {Look} look @param {Reading} reading */
function readImage(source, parent, look, reading) {
  const alt = (source.getAttribute("alt") ?? "").trim();
  const isEmoji = /^\p{Extended_Pictographic}[^\p{L}\p{N}]*$/u.test(alt) || /^:[\w+-]+:$/.test(alt);
  if (isEmoji) return appendStyled(parent, alt, look, reading);
  const isSpacer = ["width", "height"].some((side) => /^[01]$/.test(source.getAttribute(side) ?? ""));
  if (isSpacer || source.matches("li[aria-checked] > img")) return;
  const content = embeddedPicture(source.getAttribute("src") ?? "") ?? reading.findPicture(source);
  if (!content) return void reading.losses.add("pictures");
  const image = document.createElement("img");
  image.alt = (alt || content.name).replace(/[<>\s]+/g, " ").slice(0, 200);
  image.dataset.upload = String(reading.pictures.push(content) - 1);
  const width = source.getAttribute("width") ?? "";
  if (/^\d{1,4}$/.test(width)) image.setAttribute("width", width);
  appendStyled(parent, image, { href: look.href }, reading);
}

/** Returns true for a table that arranges a page, and has no data. @param {Element | null} table */
function isLayout(table) {
  if (!(table instanceof HTMLTableElement)) return false;
  // Each cell asks, and the browser caches these collections.
  const hasOneCell = table.rows.length < 2 && (table.rows[0]?.cells.length ?? 0) < 2;
  return hasOneCell || table.role === "presentation" || table.getElementsByTagName("table").length > 0;
}

/** Returns the element that stands for a block, or nothing for inline content. @param {Element} source @param {CSSStyleDeclaration} style */
function blockFor(source, style) {
  const tag = RENAMED[source.localName] ?? source.localName;
  if (/^t(?:able|body|head|[rdh])$/.test(tag) && isLayout(source.closest("table")))
    return /^t[rdh]$/.test(tag) ? document.createElement("div") : undefined;
  // Word processors write each line as a paragraph without margins.
  const isLine =
    /Mso/.test(source.className) || Number.parseFloat(style.marginBottom) === 0 || source.matches("li > *");
  const isBlock = OTHER_BLOCKS.test(tag) ? !style.display.startsWith("inline") : style.display === "block";
  if (!KEPT.test(tag) || (tag === "p" && isLine))
    return isBlock || tag === "p" ? document.createElement("div") : undefined;
  const block = document.createElement(tag);
  const numbers = { ol: ["start"], li: ["value"], td: ["colspan", "rowspan"], th: ["colspan", "rowspan"] }[tag] ?? [];
  for (const name of numbers) {
    const value = source.getAttribute(name) ?? "";
    if (/^\d{1,9}$/.test(value) && (value !== "1" || name === "value")) block.setAttribute(name, value);
  }
  if (tag === "ol") {
    const ofItem = /list-style-type:\s*([\w-]+)/.exec(source.firstElementChild?.getAttribute("data-style") ?? "")?.[1];
    const type = LIST_TYPES[ofItem ?? style.listStyleType] ?? source.getAttribute("type") ?? "";
    if (/^[ai]$/i.test(type)) block.setAttribute("type", type);
  }
  return block;
}

/** @param {Element} source @param {Element} parent @param {Look} outer @param {Reading} reading */
function readElement(source, parent, outer, reading) {
  const tag = source.localName;
  const style = reading.styleOf(source);
  if (isHidden(source, style)) return void (source.textContent?.trim() && reading.losses.add("hidden"));
  if (EMBEDDED.includes(tag)) return void (source.matches("[aria-hidden=true]") || reading.losses.add("embedded"));
  const look = lookOf(source, style, outer);
  if (tag === "img") return readImage(source, parent, look, reading);
  if (tag === "br") return parent.append(document.createElement("br"));
  if (source.matches("[data-stringify-type=paragraph-break]"))
    return parent.append(document.createElement("br"), document.createElement("br"));
  if (source.matches("input:is([type=checkbox], [type=radio])"))
    return parent.append(source.hasAttribute("checked") ? "☑ " : "☐ ");
  if (source.matches("input:not([type=hidden], [type=password])"))
    return readText(source.getAttribute("value") ?? "", parent, look, reading);
  if (source.matches("option:not([selected])")) return;
  // An item's first paragraph stays beside its marker.
  const isInline = source.matches(":is(li, td, th) > p:first-of-type") && !parent.textContent?.replace(/[☑☐\s]/g, "");
  const block = isInline ? undefined : blockFor(source, style);
  if (block && source.getAttribute("dir") === "rtl") block.setAttribute("dir", "rtl");
  if (block && tag === "caption") parent.before(block);
  else if (block) parent.append(block);
  if (source.matches("li[aria-checked]")) block?.append(source.getAttribute("aria-checked") === "true" ? "☑ " : "☐ ");
  if (tag === "q") parent.append("“");
  readChildren(source, block ?? parent, look, reading);
  if (tag === "q") parent.append("”");
  if (block?.matches("div, p") && !block.textContent?.replaceAll(" ", "") && !block.firstElementChild) block.remove();
}

/** @param {Element} source @param {Element} parent @param {Look} look @param {Reading} reading */
function readChildren(source, parent, look, reading) {
  for (const node of source.childNodes) {
    if (node instanceof Text) readText(node.data, parent, look, reading);
    else if (node instanceof Element) readElement(node, parent, look, reading);
  }
}

/** @param {string} markup @param {(body: Element) => FindPicture} finderFor @returns {Pasted} */
function read(markup, finderFor) {
  const body = parse(markup);
  restoreWordLists(body);
  nestWebWordLists(body);
  /** @type {Pasted} */
  const pasted = { root: document.createElement("div"), pictures: [], losses: new Set() };
  readChildren(body, pasted.root, {}, { ...pasted, styleOf: stylesOf(markup), findPicture: finderFor(body) });
  // Word describes a drawing in a comment, and usually adds an image of it.
  if (/<v:(?:imagedata|shape)\b/.test(markup) && !body.querySelector("img")) pasted.losses.add("pictures");
  return pasted;
}

/** Reads HTML whose pictures are known. @param {string} markup @param {FindPicture} findPicture */
export const readHtml = (markup, findPicture) => read(markup, () => findPicture);

/** Returns true if the files are what was copied. Office programs copy text together with a picture of it. @param {DataTransfer} data */
export const hasOnlyFiles = (data) =>
  data.files.length > 0 && !(data.types.includes("text/html") && data.getData("text/plain"));

/**
 * Reads the HTML of a paste or a drop. `files` are those beside it that are no pictures.
 * @param {DataTransfer} data @param {FindPicture} [findOwn] Finds a picture that was copied from a draft.
 * @returns {Pasted & {files: File[]}}
 */
export function readTransfer(data, findOwn) {
  const rtf = data.getData("text/rtf");
  const isPicture = (/** @type {File} */ file) => file.type.startsWith("image/");
  const beside = rtf ? rtfPictures(rtf) : [...data.files].filter(isPicture);
  const pasted = read(data.getData("text/html"), (body) => {
    const wanted = [...body.querySelectorAll("img:not([src^='data:'])")];
    // Only their order relates the pictures to the images.
    return (image) => findOwn?.(image) ?? (wanted.length === beside.length ? beside[wanted.indexOf(image)] : undefined);
  });
  return { ...pasted, files: [...data.files].filter((file) => !isPicture(file)) };
}
