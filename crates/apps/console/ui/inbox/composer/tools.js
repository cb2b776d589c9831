// The buttons below the composer's text: formatting, emoji, files, the signature and canned replies.

import { field } from "../../components/draft.js";
import { showForm } from "../../components/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { html } from "../../lib/preact.js";
import { t } from "../messages.js";
import { AttachButton } from "./draft-files.js";
import { EmojiPicker } from "./emoji.js";
import { editSignature } from "./envelope.js";

/** @typedef {{current: import("./field.js").Handle | undefined}} HandleRef */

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

/** @param {HandleRef} handle */
function askForLink(handle) {
  const attributes = {
    required: true,
    inputmode: "url",
    pattern: "(https?://|mailto:|tel:)\\S+",
    placeholder: "https://",
  };
  showForm({
    title: t("insertLink"),
    initial: { url: "" },
    fields: [field("url", t("linkAddress"), { attributes })],
    submit: async ({ url }) => handle.current?.link?.(url),
  });
}

/**
 * `onFiles` is absent if the draft cannot have files.
 * @param {{handle: HandleRef, isMail: boolean, isNote: boolean, onSign: (sign: string) => void,
 *   onFiles?: (files: File[], isInline: boolean) => void}} props
 */
export function Tools({ handle, isMail, isNote, onSign, onFiles }) {
  /** @type {import("./field.js").Style[]} */
  const styles = isMail ? ["bold", "italic", "bullets", "numbers"] : ["bold", "italic", "code"];
  /** @param {string} sign @param {string} label */
  const signButton = (
    sign,
    label,
  ) => html`<button type="button" class="btn small ghost" title=${label} onClick=${() => onSign(sign)}>
    <kbd aria-hidden="true">${sign}</kbd><span class="label">${label}</span>
  </button>`;
  return html`${styles.map((style) => tool(STYLE_ICONS[style], t(style), () => handle.current?.toggle(style)))}
    ${isMail && tool("link", t("insertLink"), () => askForLink(handle))}
    <${EmojiPicker} onChoose=${(/** @type {string} */ emoji) => handle.current?.insert(emoji)} />
    <span class="divider" />
    ${onFiles && html`<${AttachButton} onFiles=${(/** @type {File[]} */ files) => onFiles(files, false)} />`}
    ${onFiles && isMail && html`<${AttachButton} isInline onFiles=${(/** @type {File[]} */ files) => onFiles(files, true)} />`}
    ${isMail && tool("signature", t("editSignature"), editSignature)}
    ${signButton("/", t("cannedReplies"))}${isNote && signButton("@", t("mentionColleague"))}`;
}
