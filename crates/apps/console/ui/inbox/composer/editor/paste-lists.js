// Turns Word's lists into real ones. Word writes each item as a paragraph that starts with its bullet or its number.

/** A list's `type`, which is empty for bullets, and an item's number. @typedef {{type: string, number: number}} Marker */

/** The bullets that say yes or no, also as letters of the font Wingdings. */
const TICK = /^[üûþý✓✔✗✘☐☑☒]$/;
const LEVEL = /mso-list:\s*l\d+\s+level(\d)/i;
/** @type {Record<string, number>} */
const ROMAN = { i: 1, v: 5, x: 10 };

/**
 * Reads a marker such as `3.` or `b)`. Returns nothing for one that no list can show, such as `1.2` or `①`.
 * @param {string} text @param {Marker} [previous] Decides whether `i` is a letter. @returns {Marker | undefined}
 */
function readMarker(text, previous) {
  const [, label = ""] = /^\(?(\d{1,9}|[a-z]|[ivx]+)[.)]$/i.exec(text) ?? /^(\d{1,9})$/.exec(text) ?? [];
  if (!label) return /^[^\p{N}\p{Lo}]?$/u.test(text) ? { type: "", number: 0 } : undefined;
  if (/\d/.test(label)) return { type: "1", number: Number(label) };
  const lower = label.toLowerCase();
  const cased = (/** @type {string} */ type) => (label === lower ? type : type.toUpperCase());
  const letter = lower.charCodeAt(0) - "a".charCodeAt(0) + 1;
  const followsLetter = previous?.type === cased("a") && previous.number === letter - 1;
  if (!/^[ivx]+$/.test(lower) || (lower.length === 1 && followsLetter)) return { type: cased("a"), number: letter };
  const values = [...lower].map((digit) => ROMAN[digit] ?? 0);
  const signed = values.map((value, at) => (value < (values[at + 1] ?? 0) ? -value : value));
  return { type: cased("i"), number: signed.reduce((sum, value) => sum + value) };
}

/** @param {Element} paragraph */
function markerElement(paragraph) {
  const styled = [...paragraph.querySelectorAll("[data-style]")];
  const tagged = styled.find((element) => /mso-list:\s*ignore/i.test(element.getAttribute("data-style") ?? ""));
  const isSymbol = /wingdings|symbol/i.test(styled[0]?.getAttribute("data-style") ?? "");
  return tagged ?? (isSymbol ? styled[0] : undefined);
}

/** @param {Document} owner @param {Marker} marker */
function createList(owner, { type, number }) {
  const list = owner.createElement(type ? "ol" : "ul");
  if (type) list.setAttribute("type", type);
  if (type) list.setAttribute("start", String(number));
  return list;
}

/** Replaces the paragraphs that are list items. Their styles are in `data-style`. @param {Element} root */
export function restoreWordLists(root) {
  /** The lists around the previous item, the outermost first. @type {{list: Element, level: number, marker: Marker}[]} */
  let open = [];
  for (const paragraph of root.querySelectorAll("p, div:not(:has(p, div))")) {
    // A paragraph that has its list from a named style has only the marker.
    const isItem = paragraph.matches("[data-style*='mso-list' i], :has([data-style*='mso-list' i])");
    const element = isItem ? markerElement(paragraph) : undefined;
    if (!element) continue;
    const level = Number(LEVEL.exec(paragraph.getAttribute("data-style") ?? "")?.[1] ?? 1);
    const isAdjacent = paragraph.previousElementSibling === open[0]?.list;
    open = isAdjacent ? open.filter((outer) => outer.level <= level) : [];
    const sibling = open.at(-1)?.level === level ? open.pop() : undefined;
    const text = (element.textContent ?? "").trim();
    const marker = readMarker(text, sibling?.marker);
    if (!marker || TICK.test(text)) element.replaceChildren(`${text} `);
    else element.remove();
    if (!marker) continue;
    const continues =
      sibling?.marker.type === marker.type && (!marker.type || sibling.marker.number === marker.number - 1);
    const list = continues ? sibling.list : createList(root.ownerDocument, marker);
    const parent = open.at(-1)?.list.lastElementChild;
    if (!continues && parent) parent.append(list);
    else if (!continues) paragraph.before(list);
    const item = list.appendChild(root.ownerDocument.createElement("li"));
    item.append(paragraph);
    open.push({ list, level, marker });
  }
}

/** Nests the lists of Word for the web, which writes them one after another and names each one's level. @param {Element} root */
export function nestWebWordLists(root) {
  /** The lists up to the previous one that can still get a list inside them. @type {{list: Element, level: number}[]} */
  let open = [];
  for (const list of root.querySelectorAll(":is(ol, ul):has(> li[data-aria-level])")) {
    const level = Number(list.firstElementChild?.getAttribute("data-aria-level"));
    const between = root.ownerDocument.createRange();
    between.setStartAfter(open[0]?.list ?? list);
    between.setEndBefore(list);
    open = between.toString().trim() ? [] : open.filter((outer) => outer.level < level);
    if (!list.closest("li, td, th")) open.at(-1)?.list.lastElementChild?.append(list);
    open.push({ list, level });
  }
}
