// What the desk remembers about each conversation, such as drafts. It survives a reload, and the user's tabs share it.
//
// Each field has its own storage key, so that a tab that marks messages as read cannot overwrite another tab's draft.

import { me } from "../app/session.js";
import { newId } from "../lib/connection.js";
import { signal } from "../lib/preact.js";
import { load, save, storedKeys } from "../lib/storage.js";

/**
 * The colleague who takes over after a consultation, and the queue that they were chosen from.
 * @typedef {{user: string, agent: string, queue?: string}} WarmTransfer
 */

const DEFAULTS = {
  reply: "",
  note: "",
  /** The uploaded files of the reply. */
  files: /** @type {api.Attachment[] | null} */ (null),
  /** The drafts' request IDs, so that two tabs that send the same draft create one message. */
  replyId: "",
  noteId: "",
  /** True from the start of an ended conversation's wrap-up until the agent saves or dismisses the form. */
  needsOutcome: false,
  disposition: "",
  summary: "",
  /** The sequence number up to which the agent has read. */
  agentRead: 0,
  /** The sequence number up to which the customer has read. */
  customerRead: 0,
  warmTransfer: /** @type {WarmTransfer | null} */ (null),
  /** Whether the agent transferred the conversation, which the cluster can report as a requeue. */
  isTransferred: false,
  /** The languages between which the conversation is translated, or "off" if the agent turned that off. */
  translation: /** @type {import("../assist/options.js").Languages | "off" | null} */ (null),
  /** What the list needs to show a conversation with unfinished work after the cluster has stopped sending it. */
  kept: /** @type {{summary: api.ConversationSummary, removal?: string} | null} */ (null),
};
/** How long a value outlives its last change, if its conversation left the desk while no tab was open. */
const RETENTION_MS = 7 * 86_400_000;

/** @typedef {keyof typeof DEFAULTS} Name */

/** The values that this tab has used, by storage key. @type {Map<string, import("../lib/preact.js").Signal<unknown>>} */
const cache = new Map();

const prefix = () => `desk.${me().name}/saved/`;
const read = (/** @type {string} */ key) => load(key, { value: /** @type {unknown} */ (undefined), savedMs: 0 });

/** @param {string} key */
function slot(key) {
  const value = cache.get(key) ?? signal(read(key).value);
  cache.set(key, value);
  return value;
}

/**
 * Returns a value. A component that calls this renders again when it changes.
 * @template {Name} N @param {string} id @param {N} name
 */
export function saved(id, name) {
  return /** @type {(typeof DEFAULTS)[N]} */ (slot(`${prefix()}${id}/${name}`).value ?? DEFAULTS[name]);
}

/** @template {Name} N @param {string} id @param {N} name @param {(typeof DEFAULTS)[N]} value */
export function setSaved(id, name, value) {
  const key = `${prefix()}${id}/${name}`;
  save(key, value ? { value, savedMs: Date.now() } : undefined);
  slot(key).value = value;
}

/** Changes a draft, which gives it a new request ID. @param {string} id @param {"reply" | "note"} mode @param {string} text */
export function setDraft(id, mode, text) {
  if (text) setSaved(id, `${mode}Id`, newId());
  setSaved(id, mode, text);
}

/** Returns the files of the reply's draft. @param {string} id */
export function draftFiles(id) {
  return saved(id, "files") ?? [];
}

/** Changes the files of the reply's draft, which gives it a new request ID. @param {string} id @param {api.Attachment[]} files */
export function setDraftFiles(id, files) {
  const distinct = [...new Map(files.map((file) => [file.id, file])).values()];
  setSaved(id, "replyId", newId());
  setSaved(id, "files", distinct.length > 0 ? distinct : null);
}

/** Returns the conversations that were kept for their unfinished work. */
export function keptConversations() {
  const ids = storedKeys(prefix())
    .filter((key) => key.endsWith("/kept"))
    .map((key) => key.slice(prefix().length, -"/kept".length));
  return ids.flatMap((id) => saved(id, "kept") ?? []);
}

/** Returns true if the agent has entered something that the cluster does not have, or owes an outcome. @param {string} id */
export function hasDraft(id) {
  if (saved(id, "needsOutcome") || saved(id, "files")) return true;
  return /** @type {const} */ (["reply", "note", "disposition", "summary"]).some((name) => saved(id, name).trim());
}

/** @param {string} id */
export function forgetSaved(id) {
  for (const name of /** @type {Name[]} */ (Object.keys(DEFAULTS))) setSaved(id, name, DEFAULTS[name]);
}

/** Deletes old values, and follows the changes of other tabs. */
export function startSaved() {
  for (const key of storedKeys(prefix())) if (Date.now() - read(key).savedMs > RETENTION_MS) save(key, undefined);
  addEventListener("storage", (event) => {
    const key = event.key?.replace("antiphon.", "") ?? "";
    if (cache.has(key)) slot(key).value = read(key).value;
  });
}
