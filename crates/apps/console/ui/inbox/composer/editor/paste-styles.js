// What the styles of pasted HTML say about its text. Word processors state bold or struck text with styles alone.

/**
 * How a text is shown. A decoration is `"default"` if a cell or a list item has it: spreadsheets and word processors
 * put that of the first words there, and let later words cancel it.
 * @typedef {object} Look
 * @property {boolean} [isBold]
 * @property {boolean} [isItalic]
 * @property {boolean | "default"} [underline]
 * @property {boolean | "default"} [strike]
 * @property {boolean} [isCode]
 * @property {"sub" | "sup"} [script]
 * @property {string} [href]
 * @property {boolean} [keepsSpaces]
 * @property {boolean} [isInvisible]
 * @property {boolean} [isColored]
 * @property {boolean} [isSymbol]
 */

const SHEET = /<style\b[^>]*>(.*?)<\/style>/gis;
const RULES_MAX = 500;
/** How far apart the channels of a color must be for it to stand out from black and gray. */
const CHROMA_MIN = 48;
const NEUTRAL =
  /^(?:|black|white|.*gr[ae]y|silver|transparent|window.*|canvas.*|inherit|initial|unset|currentcolor|var\(.*)$/i;

/** @type {Record<string, string>} */
const DEFAULT_STYLES = {
  "b strong": "font-weight:bold",
  "i em cite dfn var": "font-style:italic",
  "u ins": "text-decoration:underline",
  "s strike del": "text-decoration:line-through",
  sub: "vertical-align:sub",
  sup: "vertical-align:super",
  mark: "background-color:yellow",
  pre: "white-space:pre",
};

/**
 * Returns a function that gives an element's style, from its tag, the document's style sheets and its `data-style`.
 * @param {string} markup @returns {(element: Element) => CSSStyleDeclaration}
 */
export function stylesOf(markup) {
  // Neither a constructed sheet nor a detached element loads anything.
  const sheet = new CSSStyleSheet();
  sheet.replaceSync([...markup.matchAll(SHEET)].map(([, css]) => css).join("\n"));
  const specificity = (/** @type {CSSStyleRule} */ rule) => Number(/[.#[]/.test(rule.selectorText));
  const styleRules = [...sheet.cssRules].filter((rule) => rule instanceof CSSStyleRule);
  // `matches` throws for a selector with a namespace.
  const rules = styleRules.filter((rule) => !rule.selectorText.includes("|")).slice(0, RULES_MAX);
  rules.sort((a, b) => specificity(a) - specificity(b));
  return (element) => {
    const { style } = document.createElement("span");
    const ofTag = Object.entries(DEFAULT_STYLES).find(([tags]) => tags.split(" ").includes(element.localName));
    const ofSheets = rules.filter((rule) => element.matches(rule.selectorText)).map((rule) => rule.style.cssText);
    style.color = element.getAttribute("color") ?? "";
    style.backgroundColor = element.getAttribute("bgcolor") ?? "";
    style.cssText += [ofTag?.[1], ...ofSheets, element.getAttribute("data-style")].join(";");
    return style;
  };
}

/** @param {string} color */
function standsOut(color) {
  const [red, green = 0, blue = 0, alpha = 1] = /^rgb/.test(color) ? (color.match(/[\d.]+/g) ?? []).map(Number) : [];
  if (red === undefined) return !NEUTRAL.test(color);
  return alpha > 0 && Math.max(red, green, blue) - Math.min(red, green, blue) >= CHROMA_MIN;
}

/** Returns true if nothing inside an element is shown. @param {Element} element @param {CSSStyleDeclaration} style */
export function isHidden(element, style) {
  // Word also copies the comments in the margin, which are not meant for the customer.
  const isHiddenInWord =
    /mso-hide:\s*all|mso-element:\s*comment/i.test(element.getAttribute("data-style") ?? "") ||
    element.classList.contains("msocomanchor");
  const isFlat = style.overflow === "hidden" && Number.parseFloat(style.maxHeight) === 0;
  return (
    element.hasAttribute("hidden") || style.display === "none" || style.opacity === "0" || isHiddenInWord || isFlat
  );
}

/** Returns the look of an element's text. @param {Element} element @param {CSSStyleDeclaration} style @param {Look} outer @returns {Look} */
export function lookOf(element, style, outer) {
  const { fontWeight, fontStyle, fontFamily, fontSize, textDecorationLine, verticalAlign, visibility, color } = style;
  const tag = element.localName;
  const look = { ...outer };
  /** @param {string} line @param {Look["strike"]} inherited */
  function decoration(line, inherited) {
    if (textDecorationLine.includes(line)) return inherited === true || !/^(?:td|th|li)$/.test(tag) || "default";
    return inherited === "default" && textDecorationLine ? false : inherited;
  }
  look.strike = decoration("line-through", outer.strike);
  look.underline = decoration("underline", outer.underline);
  if (/^(?:bold|normal|lighter|\d)/.test(fontWeight))
    look.isBold = /^bold/.test(fontWeight) || Number(fontWeight) >= 600;
  if (/^(?:italic|oblique|normal)/.test(fontStyle)) look.isItalic = fontStyle !== "normal";
  if (verticalAlign === "sub" || verticalAlign === "super") look.script = verticalAlign === "sub" ? "sub" : "sup";
  // A style sheet often positions these two in another way.
  if (tag === "sub" || tag === "sup") look.script = tag;
  const isMonospaced = tag === "span" && /mono|courier|consolas|menlo/i.test(fontFamily);
  look.isCode ||= isMonospaced || /^(?:code|kbd|samp|tt)$/.test(tag);
  if (fontFamily) look.isSymbol = /^"?(?:wingdings|webdings|symbol)/i.test(fontFamily);
  if (style.whiteSpace) look.keepsSpaces = /^(?:pre|break-spaces)/.test(style.whiteSpace);
  if (visibility || fontSize) {
    const staysHidden = !visibility && outer.isInvisible && /%|em$/.test(fontSize);
    look.isInvisible = visibility === "hidden" || Number.parseFloat(fontSize) === 0 || staysHidden;
  }
  if (color) look.isColored = standsOut(color);
  look.isColored ||= standsOut(style.backgroundColor);
  if (tag === "a" && element.hasAttribute("href")) look.href = element.getAttribute("href")?.trim();
  return look;
}
