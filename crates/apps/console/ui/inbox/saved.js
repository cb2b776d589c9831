// What the inbox remembers about each ticket and conversation, such as drafts. It survives a reload, and the user's
// tabs share it. A conversation's drafts move to its ticket once that is known, so they outlast the conversation.
//
// Each field has its own storage key, so that a tab that marks messages as read cannot overwrite another tab's draft.

import { me } from "../app/session.js";
import { newId } from "../lib/connection.js";
import { batch, signal } from "../lib/preact.js";
import { load, save, storedKeys } from "../lib/storage.js";
import { textToHtml } from "./composer/mail.js";

/**
 * The colleague who takes over after a consultation, and the queue that they were chosen from.
 * @typedef {{user: string, agent: string, queue?: string}} WarmTransfer
 */

/** An uploaded file. That of a new mail belongs to one `recipient`. @typedef {api.Attachment & {recipient?: string, uploadedMs?: number}} DraftFile */

const DRAFTS = {
  reply: "",
  /** The formatted form of a reply by mail. */
  html: "",
  /** What the agent has chosen for a mail, instead of what the inbox proposes. */
  envelope: /** @type {import("./composer/mail.js").Envelope | null} */ (null),
  /** What was on the screen when the reply was begun. */
  replyStart: /** @type {import("./composer/crossing.js").Position | null} */ (null),
  note: "",
  replyFiles: /** @type {DraftFile[] | null} */ (null),
  noteFiles: /** @type {DraftFile[] | null} */ (null),
  /** The drafts' request IDs, so that two tabs that send the same draft create one message. */
  replyId: "",
  noteId: "",
};

const DEFAULTS = {
  ...DRAFTS,
  /** A conversation's ticket. */
  ticketId: "",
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
  /** Whether the agent has set a status that ends the conversation. */
  isFinished: false,
  /** The languages between which the conversation is translated, or "off" if the agent turned that off. */
  translation: /** @type {import("../assist/options.js").Languages | "off" | null} */ (null),
  /** What the list needs to show a conversation with unfinished work after the cluster has stopped sending it. */
  kept: /** @type {{summary: api.ConversationSummary, removal?: string} | null} */ (null),
};
/** How long a value outlives its last change, if its conversation ended while no tab was open. */
const RETENTION_MS = 7 * 86_400_000;

/** @typedef {keyof typeof DEFAULTS} Name */
/** @typedef {"reply" | "note"} Mode */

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

/** Returns the ID under which drafts are stored: the ticket's, if it is known. @param {string} id @returns {string} */
export function draftKey(id) {
  return saved(id, "ticketId") || id;
}

/** Returns true for a value that outlasts a conversation. @param {Name} name */
const belongsToTicket = (name) => name in DRAFTS || name === "translation";

/** @param {string} id @param {Name} name @returns {string} */
const keyOf = (id, name) => `${prefix()}${belongsToTicket(name) ? draftKey(id) : id}/${name}`;

/**
 * Returns a value. A component that calls this renders again when it changes.
 * @template {Name} N @param {string} id @param {N} name @returns {(typeof DEFAULTS)[N]}
 */
export function saved(id, name) {
  return /** @type {(typeof DEFAULTS)[N]} */ (slot(keyOf(id, name)).value ?? DEFAULTS[name]);
}

/** @template {Name} N @param {string} id @param {N} name @param {(typeof DEFAULTS)[N]} value */
export function setSaved(id, name, value) {
  const key = keyOf(id, name);
  save(key, value ? { value, savedMs: Date.now() } : undefined);
  slot(key).value = value;
}

/** Changes a draft, which gives it a new request ID. @param {string} id @param {Mode} mode @param {string} text */
export function setDraft(id, mode, text, html = "") {
  batch(() => {
    setSaved(id, `${mode}Id`, text || html ? newId() : "");
    setSaved(id, mode, text);
    if (mode === "reply") setSaved(id, "html", html);
  });
}

/** Changes the recipients or the subject of a mail, which gives it a new request ID. @param {string} id @param {(typeof DRAFTS)["envelope"]} envelope */
export function setEnvelope(id, envelope) {
  setSaved(id, "replyId", envelope ? newId() : "");
  setSaved(id, "envelope", envelope);
}

/** @param {string} id @param {Mode} mode */
export function draftFiles(id, mode) {
  return saved(id, `${mode}Files`) ?? [];
}

/** Changes the files of a draft, which gives it a new request ID. @param {string} id @param {Mode} mode @param {DraftFile[]} files */
export function setDraftFiles(id, mode, files) {
  const distinct = [...new Map(files.map((file) => [file.id, file])).values()];
  setSaved(id, `${mode}Id`, distinct.length > 0 ? newId() : "");
  setSaved(id, `${mode}Files`, distinct.length > 0 ? distinct : null);
}

/**
 * Adds text and files before or after what a draft has.
 * @param {string} id @param {Mode} mode @param {{text: string, html?: string, files?: DraftFile[]}} addition @param {"before" | "after"} place
 */
export function addToDraft(id, mode, { text, html = "", files = [] }, place) {
  const draft = { text: saved(id, mode).trimEnd(), html: mode === "reply" ? saved(id, "html") : "" };
  const both = place === "before" ? [{ text, html }, draft] : [draft, { text, html }];
  const parts = both.filter((part) => part.text || part.html);
  const formatted = html || draft.html ? parts.map((part) => part.html || textToHtml(part.text)) : [];
  batch(() => {
    setDraft(id, mode, parts.map((part) => part.text).join("\n"), formatted.join(""));
    if (files.length > 0) setDraftFiles(id, mode, [...files, ...draftFiles(id, mode)]);
  });
}

/** @param {string} id */
export function forgetDrafts(id) {
  for (const name of /** @type {Name[]} */ (Object.keys(DRAFTS))) setSaved(id, name, DEFAULTS[name]);
}

/**
 * Moves the drafts of a merged ticket. A reply that could now reach other recipients becomes a note.
 * @param {string} id @param {string} intoId @param {boolean} isSameCustomer Files belong to one customer.
 */
export function mergeDrafts(id, intoId, isSameCustomer) {
  const keepsRecipients = isSameCustomer && !saved(id, "envelope") && !saved(intoId, "envelope");
  batch(() => {
    for (const mode of /** @type {Mode[]} */ (["reply", "note"])) {
      if (!hasDraft(id, mode)) continue;
      const html = mode === "reply" ? saved(id, "html") : "";
      const files = isSameCustomer ? draftFiles(id, mode) : [];
      addToDraft(intoId, keepsRecipients ? mode : "note", { text: saved(id, mode), html, files }, "after");
    }
    forgetDrafts(id);
  });
}

/** Records a conversation's ticket, and moves its drafts there. @param {string} id @param {string} ticketId */
export function linkTicket(id, ticketId) {
  if (draftKey(id) === ticketId) return;
  const reply = { text: saved(id, "reply"), html: saved(id, "html"), files: draftFiles(id, "reply") };
  const note = { text: saved(id, "note"), files: draftFiles(id, "note") };
  batch(() => {
    setSaved(ticketId, "translation", saved(ticketId, "translation") ?? saved(id, "translation"));
    forgetDrafts(id);
    setSaved(id, "ticketId", ticketId);
    if (reply.text || reply.html || reply.files.length > 0) addToDraft(id, "reply", reply, "after");
    if (note.text || note.files.length > 0) addToDraft(id, "note", note, "after");
  });
}

/** Returns the conversations that were kept for their unfinished work. */
export function keptConversations() {
  const ids = storedKeys(prefix())
    .filter((key) => key.endsWith("/kept"))
    .map((key) => key.slice(prefix().length, -"/kept".length));
  return ids.flatMap((id) => saved(id, "kept") ?? []);
}

/** Returns true if a draft has a text or a file. @param {string} id @param {Mode} mode */
export function hasDraft(id, mode) {
  return !!(saved(id, mode).trim() || saved(id, `${mode}Files`) || (mode === "reply" && saved(id, "html")));
}

/** Returns true if the agent owes a conversation's outcome, or has begun to enter it. @param {string} id */
export function hasOutcome(id) {
  return saved(id, "needsOutcome") || !!saved(id, "disposition") || !!saved(id, "summary").trim();
}

/** Forgets a conversation. The drafts stay if they belong to its ticket, and so does the choice to translate. @param {string} id */
export function forgetSaved(id) {
  if (draftKey(id) === id) forgetDrafts(id);
  for (const name of /** @type {Name[]} */ (Object.keys(DEFAULTS)))
    if (!belongsToTicket(name) && name !== "ticketId") setSaved(id, name, DEFAULTS[name]);
}

/** Deletes old values, and follows the changes of other tabs. */
export function startSaved() {
  for (const key of storedKeys(prefix())) if (Date.now() - read(key).savedMs > RETENTION_MS) save(key, undefined);
  addEventListener("storage", (event) => {
    const key = event.key?.replace("antiphon.", "") ?? "";
    if (cache.has(key)) slot(key).value = read(key).value;
  });
}
