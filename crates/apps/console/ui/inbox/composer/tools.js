// The buttons below the composer's text: formatting, emoji, files, the signature and canned replies.

import { Dialog } from "../../components/dialog.js";
import { Field } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { html, useState } from "../../lib/preact.js";
import { t } from "../messages.js";
import { AttachButton } from "./draft/draft-files.js";
import { EmojiPicker } from "./emoji.js";
import { editSignature } from "./mail/signature.js";

/** @typedef {{current: import("./field.js").Handle | undefined}} HandleRef */

const LINK_PATTERN = String.raw`(https?://|mailto:|tel:)\S+`;
const STYLE_ICONS = /** @type {const} */ ({
  bold: "bold",
  italic: "italic",
  code: "code",
  bullets: "list",
  numbers: "list-ordered",
});

/** @param {import("../../components/icon.js").IconName} name @param {string} label @param {() => void} onClick */
function tool(name, label, onClick) {
  return html`<button type="button" class="btn small square ghost" aria-label=${label} title=${label} onClick=${onClick}>${icon(name)}</button>`;
}

/** Its dialog can open above another one, which must not get the events of its form. @param {{handle: HandleRef}} props */
function LinkTool({ handle }) {
  const [isOpen, setOpen] = useState(false);
  return html`${tool("link", t("insertLink"), () => setOpen(true))}
    ${
      isOpen &&
      html`<div onSubmit=${(/** @type {Event} */ event) => event.stopPropagation()}>
        <${Dialog} title=${t("insertLink")} onClose=${() => setOpen(false)}
          onSubmit=${async (/** @type {Record<string, string>} */ { url = "" }) => handle.current?.link?.(url)}>
          <${Field} label=${t("linkAddress")} name="url" required inputmode="url" autocomplete="off" pattern=${LINK_PATTERN} placeholder="https://" />
        <//>
      </div>`
    }`;
}

/** @param {{handle: HandleRef, isMail: boolean}} props */
export function FormatTools({ handle, isMail }) {
  /** @type {import("./field.js").Style[]} */
  const styles = isMail ? ["bold", "italic", "bullets", "numbers"] : ["bold", "italic", "code"];
  return html`${styles.map((style) => tool(STYLE_ICONS[style], t(style), () => handle.current?.toggle(style)))}
    ${isMail && html`<${LinkTool} handle=${handle} />`}`;
}

/**
 * `onFiles` is absent if the draft cannot have files.
 * @param {{handle: HandleRef, isMail: boolean, isNote: boolean, onSign: (sign: string) => void,
 *   onFiles?: (files: File[], isInline: boolean) => void}} props
 */
export function Tools({ handle, isMail, isNote, onSign, onFiles }) {
  /** @param {string} sign @param {string} label */
  const signButton = (
    sign,
    label,
  ) => html`<button type="button" class="btn small ghost" title=${label} onClick=${() => onSign(sign)}>
    <kbd aria-hidden="true">${sign}</kbd><span class="label">${label}</span>
  </button>`;
  return html`<${FormatTools} handle=${handle} isMail=${isMail} />
    <${EmojiPicker} onChoose=${(/** @type {string} */ emoji) => handle.current?.insert(emoji)} />
    <span class="divider" />
    ${onFiles && html`<${AttachButton} onFiles=${(/** @type {File[]} */ files) => onFiles(files, false)} />`}
    ${onFiles && isMail && html`<${AttachButton} isInline onFiles=${(/** @type {File[]} */ files) => onFiles(files, true)} />`}
    ${isMail && tool("signature", t("editSignature"), editSignature)}
    ${signButton("/", t("cannedReplies"))}${isNote && signButton("@", t("mentionColleague"))}`;
}
