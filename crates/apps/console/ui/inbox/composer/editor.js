// The editor for a mail's formatted body.
//
// Invariant: all HTML that enters the editor passes DOMPurify, whose Trusted Types policy is the only way to parse any.

import { html, useLayoutEffect, useRef } from "../../lib/preact.js";
import DOMPurify from "../../vendor/dompurify.js";
import Squire from "../../vendor/squire.js";
import { VARIABLE, triggerAt } from "./completion.js";
import { toDraftHtml, withoutStyles } from "./mail.js";

const ALLOWED = {
  ALLOWED_TAGS:
    "a b blockquote br code div em h1 h2 h3 hr i img li ol p pre s strong sub sup table tbody td th thead tr u ul".split(
      " ",
    ),
  ALLOWED_ATTR: ["alt", "colspan", "data-cid", "data-style", "dir", "href", "rowspan"],
  ADD_URI_SAFE_ATTR: ["data-style"],
  ALLOW_DATA_ATTR: false,
  ALLOW_ARIA_ATTR: false,
};
/** The undo history also has the images' addresses, and hidden inputs that mark the selection. */
const ALLOWED_IN_HISTORY = {
  ALLOWED_TAGS: [...ALLOWED.ALLOWED_TAGS, "input"],
  ALLOWED_ATTR: [...ALLOWED.ALLOWED_ATTR, "id", "src", "type"],
  ALLOWED_URI_REGEXP: /^(?:(?:https?|mailto|tel|blob):|[^:]*$)/i,
};
const UNDO_STEPS_MAX = 100;

/** The address of each inline image that this page has uploaded. After a reload, an image shows its name. @type {Map<string, string>} */
const imageUrls = new Map();

/** @param {string} markup */
function sanitize(markup) {
  const parsed = DOMPurify.sanitize(withoutStyles(markup), { ...ALLOWED, RETURN_DOM_FRAGMENT: true });
  const fragment = parsed ? document.importNode(parsed, true) : new DocumentFragment();
  for (const element of fragment.querySelectorAll("[data-style]")) {
    // Some word processors wrap everything in a bold element that is not bold.
    const isFalseBold =
      element.localName === "b" && /font-weight:\s*normal/.test(element.getAttribute("data-style") ?? "");
    if (isFalseBold) element.replaceWith(...element.childNodes);
    element.removeAttribute("data-style");
  }
  for (const image of fragment.querySelectorAll("img")) {
    const url = imageUrls.get(image.dataset.cid ?? "");
    if (url) image.src = url;
    else if (!image.dataset.cid) image.remove();
  }
  return fragment;
}

class Editor extends Squire {
  /** Undo and redo assign to `innerHTML`, which takes only a trusted value. @override @param {string} markup */
  _setRawHTML(markup) {
    const trusted = DOMPurify.sanitize(withoutStyles(markup), { ...ALLOWED_IN_HISTORY, RETURN_TRUSTED_TYPE: true });
    return super._setRawHTML(/** @type {string} */ (/** @type {unknown} */ (trusted)));
  }

  /** Returns the draft's HTML, which is empty unless there is a text or an image. */
  draft() {
    const markup = toDraftHtml(this.getHTML());
    return this.text() || markup.includes("<img") ? markup : "";
  }

  text() {
    // biome-ignore lint/performance/useDomNodeTextContent: The line breaks come from the layout.
    const shown = this.getRoot().innerText;
    return shown.replaceAll("\u200b", "").replaceAll("\u00a0", " ").replaceAll("\n\n\n", "\n\n").trim();
  }

  trigger() {
    const { collapsed, startContainer, startOffset } = this.getSelection();
    return collapsed && startContainer instanceof Text ? triggerAt(startContainer.data, startOffset) : undefined;
  }

  /** @param {Node} node @param {number} start @param {number} end */
  select(node, start, end) {
    const range = new Range();
    range.setStart(node, start);
    range.setEnd(node, end);
    this.setSelection(range);
  }

  /** Selects and returns the first variable that has no value. */
  selectVariable() {
    const walker = document.createTreeWalker(this.getRoot(), NodeFilter.SHOW_TEXT);
    for (let node = walker.nextNode(); node; node = walker.nextNode()) {
      const [match] = (node.nodeValue ?? "").matchAll(VARIABLE);
      if (!match) continue;
      this.select(node, match.index, match.index + match[0].length);
      return match[0];
    }
    return undefined;
  }

  /** @param {import("./field.js").Style} style */
  toggle(style) {
    const tag = { bold: "B", italic: "I", code: "CODE", bullets: "UL", numbers: "OL" }[style];
    const isOn = this.hasFormat(tag);
    if (style !== "bullets" && style !== "numbers") this.changeFormat(isOn ? null : { tag }, isOn ? { tag } : null);
    else if (isOn) this.removeList();
    else if (style === "bullets") this.makeUnorderedList();
    else this.makeOrderedList();
    this.focus();
  }
}

/** @param {Editor} editor @returns {import("./field.js").Handle} */
function handleOf(editor) {
  return {
    focus: () => void editor.focus(),
    insert(text, replaced) {
      editor.focus();
      const { startContainer: node } = editor.getSelection();
      if (replaced && node instanceof Text && replaced.end <= node.length)
        editor.select(node, replaced.start, replaced.end);
      editor.insertPlainText(text, false);
    },
    selectVariable: () => editor.selectVariable(),
    toggle: (style) => editor.toggle(style),
    link: (url) => void editor.makeLink(url),
    showImage({ id, name }, content) {
      if (!imageUrls.has(id)) imageUrls.set(id, URL.createObjectURL(content));
      editor.insertImage(imageUrls.get(id) ?? "", { "data-cid": id, alt: name.replace(/[<>]/g, "") });
    },
  };
}

/** @param {import("./field.js").FieldProps} props */
export function MailField({ handle, value, placeholder, aria, onChange }) {
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const state = useRef({
    editor: /** @type {Editor | undefined} */ (undefined),
    value: "",
    shown: "",
    onChange,
  }).current;
  state.onChange = onChange;
  useLayoutEffect(() => {
    const editor = new Editor(/** @type {HTMLElement} */ (root.current), {
      sanitizeToDOMFragment: sanitize,
      undo: { documentSizeThreshold: 0, undoLimit: UNDO_STEPS_MAX },
      didError: reportError,
    });
    // The handles that resize an image need inline styles, which the page's Content-Security-Policy forbids.
    editor._imageResizer.destroy();
    editor.addEventListener("input", () => {
      const draft = editor.draft();
      // The editor also reports a change of its own attributes.
      if (draft === state.shown) return;
      Object.assign(state, { value: draft, shown: draft });
      state.onChange(editor.text(), draft, editor.trigger());
    });
    state.editor = editor;
    handle.current = handleOf(editor);
    return () => editor.destroy();
  }, []);
  useLayoutEffect(() => {
    const { editor } = state;
    if (!editor || value === state.value) return;
    editor.setHTML(value).moveCursorToEnd();
    Object.assign(state, { value, shown: editor.draft() });
  });
  return html`<div class="mail-field" data-placeholder=${value ? undefined : placeholder}>
    <div ref=${root} class="composer-text" role="textbox" aria-multiline="true" tabindex="0" dir="auto" ...${aria} />
  </div>`;
}
