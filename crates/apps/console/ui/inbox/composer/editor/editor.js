// The editor for a mail's formatted body.
//
// Invariant: all HTML that enters the editor passes DOMPurify, whose Trusted Types policy is the only way to parse any.

import { toApiError } from "../../../lib/api/connect.js";
import { useQuery } from "../../../lib/hooks.js";
import { html, useLayoutEffect, useRef } from "../../../lib/preact.js";
import DOMPurify from "../../../vendor/dompurify.js";
import Squire from "../../../vendor/squire.js";
import { toChatText } from "./chat-text.js";
import { VARIABLE, triggerAt } from "../completion.js";
import { useLosses } from "../field.js";
import { inlineImageIds, toDraftHtml, withoutStyles } from "../mail/mail.js";
import { hasOnlyFiles, readTransfer } from "./paste.js";

/** @typedef {import("../draft/uploads.js").Source} Source */

const ALLOWED = {
  ALLOWED_TAGS:
    "a b blockquote br code div em h1 h2 h3 hr i img li ol p pre s strong sub sup table tbody td th thead tr u ul".split(
      " ",
    ),
  ALLOWED_ATTR: "alt colspan data-cid data-upload dir href rowspan start type value width".split(" "),
  ALLOW_DATA_ATTR: false,
  ALLOW_ARIA_ATTR: false,
};
/** The undo history also has the images' addresses, and hidden inputs that mark the selection. */
const ALLOWED_IN_HISTORY = {
  ALLOWED_TAGS: [...ALLOWED.ALLOWED_TAGS, "input"],
  ALLOWED_ATTR: [...ALLOWED.ALLOWED_ATTR, "id", "src"],
  ALLOWED_URI_REGEXP: /^(?:(?:https?|mailto|tel|blob):|[^:]*$)/i,
};
const UNDO_STEPS_MAX = 100;

/** The inline images that this page has. Any other one shows its name until it is loaded. @type {Map<string, {url: string, content: Blob}>} */
const images = new Map();
/** The number of pictures that have been pasted, which numbers their places. */
let pastedPictures = 0;

/** Shows a stored image wherever a draft has it. @param {string} id @param {Blob} content */
export function showStoredImage(id, content) {
  const image = images.get(id) ?? { url: URL.createObjectURL(content), content };
  images.set(id, image);
  for (const shown of document.querySelectorAll(`.mail-field img[data-cid="${CSS.escape(id)}"]`))
    shown.setAttribute("src", image.url);
}

/**
 * Loads the images of a draft that was written before a reload, or on another computer.
 * @param {string} markup @param {(id: string, signal: AbortSignal) => Promise<Blob>} load
 * @param {(name: string) => void} onExpired
 */
export function useStoredImages(markup, load, onExpired) {
  const ids = inlineImageIds(markup);
  /** @param {string} id @param {AbortSignal} signal */
  async function show(id, signal) {
    try {
      if (!images.has(id)) showStoredImage(id, await load(id, signal));
    } catch (error) {
      if (toApiError(error).reason !== "NOT_FOUND") throw error;
      onExpired(sanitize(markup).querySelector(`img[data-cid="${id}"]`)?.getAttribute("alt") ?? "");
    }
  }
  useQuery((signal) => Promise.all(ids.map((id) => show(id, signal))), [ids]);
}

/** Returns an image that was copied from a draft. It is uploaded again, because a file belongs to one customer. @param {Element} image */
function copiedImage(image) {
  const content = images.get(image.getAttribute("data-cid") ?? "")?.content;
  return content && new File([content], content instanceof File ? content.name : "image", { type: content.type });
}

/** Parses the HTML of a draft or a signature. Foreign HTML first needs `paste.js`. @param {string} markup */
export function sanitize(markup) {
  const parsed = DOMPurify.sanitize(withoutStyles(markup), { ...ALLOWED, RETURN_DOM_FRAGMENT: true });
  const fragment = parsed ? document.importNode(parsed, true) : new DocumentFragment();
  for (const image of fragment.querySelectorAll("img")) {
    const url = images.get(image.dataset.cid ?? "")?.url;
    if (url) image.src = url;
    else if (!image.dataset.cid && !image.dataset.upload) image.remove();
  }
  return fragment;
}

class Editor extends Squire {
  /** The `data-upload` of the place of each picture that is being uploaded. @type {Map<Source, string>} */
  places = new Map();
  /** Replaces the next insertion of foreign HTML. Only its event can read a paste or a drop. @type {(() => void) | undefined} */
  pendingInsertion = undefined;

  /** @override @param {string} markup @param {boolean} [isPaste] @returns {Squire} */
  insertHTML(markup, isPaste) {
    const insert = isPaste ? this.pendingInsertion : undefined;
    this.pendingInsertion = undefined;
    if (!insert) return super.insertHTML(markup, isPaste);
    insert();
    return this;
  }

  /**
   * The library also pastes plain text for Shift+Insert and in a code block, where the HTML is used instead. A browser
   * offers none when the user asks for plain text.
   * @override @param {string} text @param {boolean} isPaste
   */
  insertPlainText(text, isPaste) {
    if (isPaste && this.pendingInsertion) return this.insertHTML("", true);
    this.pendingInsertion = undefined;
    return super.insertPlainText(text, isPaste);
  }

  /** Makes a key that deletes the whole text also delete the table, the list or the code block around it. @param {string} key */
  clearWith(key) {
    const remove = this._keyHandlers[key];
    this.setKeyHandler(key, (editor, event, range) => {
      const hasSelection = !range.collapsed;
      remove?.(editor, event, range);
      const root = this.getRoot();
      if (!hasSelection || /[^\s\u200b]/.test(root.textContent ?? "") || root.querySelector("img")) return;
      root.replaceChildren(this.createDefaultBlock());
      this.moveCursorToStart();
    });
  }

  /**
   * Inserts HTML at once, with a place for each picture until it is uploaded.
   * @param {import("./paste.js").Pasted} pasted @param {import("../field.js").OnFiles} [onFiles]
   */
  async insertPasted({ root, pictures }, onFiles) {
    for (const image of root.querySelectorAll("img")) {
      const picture = pictures[Number(image.dataset.upload)];
      image.dataset.upload = String(++pastedPictures);
      if (picture) this.places.set(picture, image.dataset.upload);
    }
    super.insertHTML(root.innerHTML, true);
    if (pictures.length > 0) await onFiles?.(pictures, true);
    for (const picture of pictures) {
      this.placeOf(picture)?.remove();
      this.places.delete(picture);
    }
  }

  /** @param {Source} picture */
  placeOf(picture) {
    return this.getRoot().querySelector(`img[data-upload="${this.places.get(picture)}"]`);
  }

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
    return toChatText(this.getRoot());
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
    return this.getHTML().match(VARIABLE)?.[0];
  }

  /** @param {import("../field.js").Style} style */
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

/** @param {Editor} editor @param {(losses: Set<import("./paste.js").Loss>) => void} showLosses @returns {import("../field.js").Handle} */
function handleOf(editor, showLosses) {
  /** @param {import("../completion.js").Trigger} [replaced] */
  function selectWord(replaced) {
    editor.focus();
    const { startContainer: node } = editor.getSelection();
    if (replaced && node instanceof Text && replaced.end <= node.length)
      editor.select(node, replaced.start, replaced.end);
  }
  return {
    focus: () => void editor.focus(),
    insert(text, replaced) {
      selectWord(replaced);
      editor.insertPlainText(text, false);
    },
    insertFormatted(pasted, replaced, onFiles) {
      selectWord(replaced);
      void editor.insertPasted(pasted, onFiles);
      showLosses(pasted.losses);
    },
    selectVariable: () => editor.selectVariable(),
    toggle: (style) => editor.toggle(style),
    link: (url) => void editor.makeLink(url),
    showImage({ id, name }, content, source) {
      const place = editor.placeOf(source);
      place?.removeAttribute("data-upload");
      place?.setAttribute("data-cid", id);
      // A picture whose place the user has deleted stays deleted.
      if (!editor.places.has(source)) editor.insertImage("data:,", { "data-cid": id, alt: name.replace(/[<>]/g, "") });
      showStoredImage(id, content);
    },
  };
}

/** @param {import("../field.js").FieldProps} props */
export function MailField({ handle, value, placeholder, aria, onChange, onFiles }) {
  const losses = useLosses(value);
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
    editor.clearWith("Backspace");
    editor.clearWith("Delete");
    editor.addEventListener("input", () => {
      const draft = editor.draft();
      // The editor also reports a change of its own attributes.
      if (draft === state.shown) return;
      Object.assign(state, { value: draft, shown: draft });
      state.onChange(editor.text(), draft, editor.trigger());
    });
    state.editor = editor;
    handle.current = handleOf(editor, losses.show);
    return () => editor.destroy();
  }, []);
  useLayoutEffect(() => {
    const { editor } = state;
    if (!editor || value === state.value) return;
    editor.places.clear();
    editor.setHTML(value).moveCursorToEnd();
    Object.assign(state, { value, shown: editor.draft() });
  });
  /** Reads a paste or a drop. The editor then chooses the place, and inserts it. @param {DataTransfer | null} data @param {boolean} isDrop */
  function receive(data, isDrop) {
    const { editor } = state;
    if (!editor || !data) return;
    editor.pendingInsertion = undefined;
    // The composer or the form around the editor adds the files.
    if (isDrop ? data.files.length > 0 : hasOnlyFiles(data)) editor.pendingInsertion = () => {};
    else if (data.types.includes("text/html") && !editor._dragRange) {
      const pasted = readTransfer(data, copiedImage);
      editor.pendingInsertion = () => {
        void editor.insertPasted(pasted, onFiles);
        if (pasted.files.length > 0) void onFiles?.(pasted.files, false);
        losses.show(pasted.losses);
      };
    }
  }
  return html`<div class="mail-field formatted" data-placeholder=${value ? undefined : placeholder}
      onPasteCapture=${(/** @type {ClipboardEvent} */ event) => receive(event.clipboardData, false)}
      onDropCapture=${(/** @type {DragEvent} */ event) => receive(event.dataTransfer, true)}>
      <div ref=${root} class="composer-text" role="textbox" aria-multiline="true" tabindex="0" dir="auto" ...${aria} />
    </div>
    ${losses.notice}`;
}
