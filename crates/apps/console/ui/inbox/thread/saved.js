// What the inbox remembers about each ticket and conversation, such as drafts. It survives a reload, and the user's
// tabs share it. A conversation's drafts move to its ticket once that is known, so they outlast the conversation.
// `composer/draft/sync.js` copies the drafts to the cluster.
//
// Each field has its own storage key, so that a tab that marks messages as read cannot overwrite another tab's draft.

import { me } from "../../app/session.js";
import { newId } from "../../lib/api/connection.js";
import { batch, signal } from "../../lib/preact.js";
import { load, save, storedKeys } from "../../lib/storage.js";
import { isSameAudience, textToHtml } from "../composer/mail/mail.js";

/**
 * The colleague who takes over after a consultation, and the queue that they were chosen from.
 * @typedef {{user: string, agent: string, queue?: string}} WarmTransfer
 */

/** An uploaded file. That of a new mail belongs to one `recipient`. @typedef {api.Attachment & {recipient?: string, uploadedMs?: number}} DraftFile */

/**
 * A draft as a whole. Only a reply has more than a text and files.
 * @typedef {object} Content
 * @property {string} text
 * @property {DraftFile[]} [files]
 * @property {string} [html]
 * @property {(typeof DRAFTS)["envelope"]} [envelope]
 * @property {(typeof DRAFTS)["route"]} [route]
 * @property {(typeof DRAFTS)["replyStart"]} [start]
 */

const DRAFTS = {
  reply: "",
  /** The formatted form of a reply by mail. */
  html: "",
  note: "",
  replyFiles: /** @type {DraftFile[] | null} */ (null),
  noteFiles: /** @type {DraftFile[] | null} */ (null),
  /** The audience of a mail. */
  envelope: /** @type {import("../composer/mail/mail.js").Envelope | null} */ (null),
  /** The channel for which the reply was begun. */
  route: /** @type {{name: string} | null} */ (null),
  /** What was on the screen when the reply was begun. */
  replyStart: /** @type {(import("../timeline/unread.js").Position & {wallMs: number}) | null} */ (null),
  /** The drafts' versions. They are also the request IDs, so that two tabs that send the same draft create one message. */
  replyId: "",
  noteId: "",
  /** The draft that was changed last. */
  mode: /** @type {Mode} */ ("reply"),
};

/** What else outlasts a conversation. */
const OF_TICKET = {
  /** The languages between which the conversation is translated, or "off" if the agent turned that off. */
  translation: /** @type {import("../../assist/options.js").Languages | "off" | null} */ (null),
  /** The position up to which the user has seen every message. */
  seen: /** @type {import("../timeline/unread.js").Position | null} */ (null),
  replySynced: /** @type {import("../composer/draft/versions.js").Synced | null} */ (null),
  noteSynced: /** @type {import("../composer/draft/versions.js").Synced | null} */ (null),
};

const DEFAULTS = {
  ...DRAFTS,
  ...OF_TICKET,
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
  /** The status with which the agent has ended the conversation, or empty. */
  chosenStatus: "",
  /** What the list needs to show a conversation with unfinished work after the cluster has stopped sending it. */
  kept: /** @type {{summary: api.ConversationSummary, removal?: string} | null} */ (null),
};
/** How long the values of a ticket or a conversation outlive the last change of any. */
const RETENTION_MS = 7 * 86_400_000;

/** @typedef {keyof typeof DEFAULTS} Name */
/** @typedef {"reply" | "note"} Mode */

/** The values that this tab has used, by storage key. @type {Map<string, import("../../lib/preact.js").Signal<unknown>>} */
const cache = new Map();
/** Called after this tab has changed a draft, with the ID under which it is stored. @type {Set<(id: string, mode: Mode) => void>} */
export const draftListeners = new Set();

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
const belongsToTicket = (name) => name in DRAFTS || name in OF_TICKET;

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

/** Returns the IDs that have a value. @param {Name} name */
export function savedIds(name) {
  const keys = storedKeys(prefix()).filter((key) => key.endsWith(`/${name}`));
  return keys.map((key) => key.slice(prefix().length, -`/${name}`.length));
}

/** Gives a draft a new version after any change. @param {string} id @param {Mode} mode */
function touch(id, mode) {
  const isBegun = hasDraft(id, mode);
  setSaved(id, `${mode}Id`, isBegun ? newId() : "");
  if (isBegun) setSaved(id, "mode", mode);
  else if (mode === "reply")
    for (const name of /** @type {const} */ (["route", "replyStart"])) setSaved(id, name, null);
  for (const listener of draftListeners) listener(draftKey(id), mode);
}

/** @param {string} id @param {Mode} mode @param {string} text */
export function setDraft(id, mode, text, html = "") {
  batch(() => {
    setSaved(id, mode, text);
    if (mode === "reply") setSaved(id, "html", html);
    touch(id, mode);
  });
}

/** Changes the recipients or the subject of a mail. @param {string} id @param {(typeof DRAFTS)["envelope"]} envelope */
export function setEnvelope(id, envelope) {
  batch(() => {
    setSaved(id, "envelope", envelope);
    touch(id, "reply");
  });
}

/** @param {string} id @param {Mode} mode */
export function draftFiles(id, mode) {
  return saved(id, `${mode}Files`) ?? [];
}

/** @param {string} id @param {Mode} mode @param {DraftFile[]} files */
export function setDraftFiles(id, mode, files) {
  const distinct = [...new Map(files.map((file) => [file.id, file])).values()];
  batch(() => {
    setSaved(id, `${mode}Files`, distinct.length > 0 ? distinct : null);
    touch(id, mode);
  });
}

/** @param {string} id @param {Mode} mode @returns {Content} */
export function readDraft(id, mode) {
  const common = { text: saved(id, mode), files: draftFiles(id, mode) };
  if (mode === "note") return common;
  const [envelope, route, start] = [saved(id, "envelope"), saved(id, "route"), saved(id, "replyStart")];
  return { ...common, html: saved(id, "html"), envelope, route, start };
}

/**
 * Replaces a draft with a known version, or empties it. Other tabs learn of one value after another, and must never have
 * the text without its audience.
 * @param {string} id @param {Mode} mode @param {Content | undefined} content @param {string} version
 */
export function replaceDraft(id, mode, content, version) {
  const { text = "", html = "", files = [], envelope = null, route = null, start = null } = content ?? {};
  function setAudience() {
    setSaved(id, "envelope", envelope);
    setSaved(id, "route", route);
    setSaved(id, "replyStart", start);
  }
  batch(() => {
    if (mode === "reply" && content) setAudience();
    if (mode === "reply") setSaved(id, "html", html);
    setSaved(id, mode, text);
    setSaved(id, `${mode}Files`, files.length > 0 ? files : null);
    setSaved(id, `${mode}Id`, version);
    if (mode === "reply" && !content) setAudience();
  });
}

/**
 * Adds text and files before or after what a draft has, for the same audience.
 * @param {string} id @param {Mode} mode @param {Content} addition @param {"before" | "after"} place
 */
export function addToDraft(id, mode, { text, html = "", files = [] }, place) {
  const draft = { text: saved(id, mode).trimEnd(), html: mode === "reply" ? saved(id, "html") : "" };
  const both = place === "before" ? [{ text, html }, draft] : [draft, { text, html }];
  const parts = both.filter((part) => part.text || part.html);
  const formatted = html || draft.html ? parts.map((part) => part.html || textToHtml(part.text)) : [];
  batch(() => {
    if (files.length > 0) setDraftFiles(id, mode, [...files, ...draftFiles(id, mode)]);
    setDraft(id, mode, parts.map((part) => part.text).join("\n"), formatted.join(""));
  });
}

/**
 * Adds a text that has an audience of its own, such as a message that was refused or undone. If the draft is for other
 * people, the result has no recipients, so neither text reaches the other's.
 * @param {string} id @param {Mode} mode @param {Content} restored @param {"before" | "after"} [place]
 */
export function restoreDraft(id, mode, restored, place = "before") {
  const { envelope = null, route } = restored;
  batch(() => {
    if (mode === "reply") {
      const present = saved(id, "envelope");
      const isMixed = hasDraft(id, "reply") && !isSameAudience(present, envelope);
      const kept = { account: envelope?.account, subject: envelope?.subject, answers: envelope?.answers };
      setSaved(id, "envelope", isMixed ? { ...kept, kind: "reply", to: [], cc: [], isMixed } : envelope);
      if (route) setSaved(id, "route", route);
    }
    addToDraft(id, mode, restored, place);
  });
}

/** @param {string} id @param {Mode} mode */
export function discardDraft(id, mode) {
  batch(() => {
    replaceDraft(id, mode, undefined, "");
    touch(id, mode);
  });
}

/** @param {string} id */
export function forgetDrafts(id) {
  discardDraft(id, "reply");
  discardDraft(id, "note");
}

/**
 * Moves the drafts of a merged ticket. A reply keeps its recipients, or else becomes a note.
 * @param {string} id @param {string} intoId @param {boolean} isSameCustomer Files belong to one customer.
 */
export function mergeDrafts(id, intoId, isSameCustomer) {
  const [reply, note] = [readDraft(id, "reply"), readDraft(id, "note")];
  const fits = !hasDraft(intoId, "reply") || isSameAudience(reply.envelope, saved(intoId, "envelope"));
  const staysReply = isSameCustomer && fits && reply.envelope?.kind !== "forward";
  const asNote = (/** @type {Content} */ { text, files }) => ({ text, files: isSameCustomer ? files : [] });
  // The entries have other numbers in the remaining ticket.
  const envelope = reply.envelope && { ...reply.envelope, answers: undefined };
  batch(() => {
    if (hasDraft(id, "note")) addToDraft(intoId, "note", asNote(note), "after");
    if (hasDraft(id, "reply") && staysReply) restoreDraft(intoId, "reply", { ...reply, envelope }, "after");
    else if (hasDraft(id, "reply")) addToDraft(intoId, "note", asNote(reply), "after");
    forgetDrafts(id);
  });
}

/** Records a conversation's ticket, and moves its drafts there. @param {string} id @param {string} ticketId */
export function linkTicket(id, ticketId) {
  if (draftKey(id) === ticketId) return;
  const begun = /** @type {Mode[]} */ (["reply", "note"]).filter((mode) => hasDraft(id, mode));
  const drafts = begun.map((mode) => ({ mode, content: readDraft(id, mode) }));
  batch(() => {
    setSaved(ticketId, "translation", saved(ticketId, "translation") ?? saved(id, "translation"));
    setSaved(ticketId, "seen", saved(ticketId, "seen") ?? saved(id, "seen"));
    forgetDrafts(id);
    setSaved(id, "ticketId", ticketId);
    for (const { mode, content } of drafts) restoreDraft(id, mode, content, "after");
  });
}

/** Returns the conversations that were kept for their unfinished work. */
export function keptConversations() {
  return savedIds("kept").flatMap((id) => saved(id, "kept") ?? []);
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
  // A text must not outlive its recipients, which were stored earlier.
  const byId = Map.groupBy(storedKeys(prefix()), (key) => key.slice(0, key.lastIndexOf("/")));
  for (const keys of byId.values())
    if (keys.every((key) => Date.now() - read(key).savedMs > RETENTION_MS))
      for (const key of keys) save(key, undefined);
  addEventListener("storage", (event) => {
    const key = event.key?.replace("antiphon.", "") ?? "";
    if (cache.has(key)) slot(key).value = read(key).value;
  });
}
