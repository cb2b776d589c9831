// Inserts a canned reply: with its formatting and pictures into a mail, and as text with attachments anywhere else.

import { fetchSigned } from "../../lib/api/attachments.js";
import { connection } from "../../lib/api/connection.js";
import { fromChatText } from "./editor/chat-text.js";
import { escapeHtml } from "./mail/mail.js";
import { readHtml } from "./editor/paste.js";

/** Returns a reply's file for a draft, which stores a copy of its own. @param {desk.CannedReply} reply @param {desk.CannedFile} file */
export function cannedFile({ shortcut, shared }, { id, name }) {
  /** @param {AbortSignal} [signal] */
  async function load(signal) {
    const request = { shortcut, shared, fileId: id };
    const content = await fetchSigned(
      () => connection.call("DeskService/GetCannedReplyDownload", request, { signal }),
      signal,
    );
    return new File([content], name, { type: content.type });
  }
  return { name, load };
}

/**
 * @param {desk.CannedReply} reply @param {(text: string, encode?: (value: string) => string) => string} fill Replaces the variables.
 * @param {{field: import("./field.js").Handle, trigger?: import("./completion.js").Trigger, onFiles?: import("./field.js").OnFiles}} place
 */
export function insertCannedReply(reply, fill, { field, trigger, onFiles }) {
  const isAt = (/** @type {desk.CannedFile} */ { id }, /** @type {string | null} */ address) => address === `cid:${id}`;
  let attached = reply.files;
  if (field.insertFormatted) {
    const pasted = readHtml(fill(reply.html || fromChatText(reply.text), escapeHtml), (image) => {
      const file = reply.files.find((named) => isAt(named, image.getAttribute("src")));
      attached = attached.filter((other) => other !== file);
      return file && cannedFile(reply, file);
    });
    field.insertFormatted(pasted, trigger, onFiles);
  } else field.insert(fill(reply.text), trigger);
  const files = attached.map((file) => cannedFile(reply, file));
  if (files.length > 0) void onFiles?.(files, false);
}
