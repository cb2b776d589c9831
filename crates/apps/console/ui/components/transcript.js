// A conversation's messages, events and internal notes, as staff see them.

import { connection } from "../lib/connection.js";
import { dateTime, time } from "../lib/format.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "../lib/preact.js";
import { icon } from "./icon.js";
import { staffName } from "./staff-names.js";
import { Avatar, MessageText, plain } from "./text.js";
import { t } from "./transcript-messages.js";

/** @typedef {api.TranscriptItem | api.InternalNote} Entry */
/** @typedef {{requestId: string, text: string, isNote: boolean, author: string}} Unsent */
/** @typedef {"sending" | "sent" | "read"} Delivery */

/** How many entries are rendered at first, and added by each "Show earlier messages". */
const PAGE_ENTRIES = 150;
/** A longer text is folded, so that it does not push the rest of the conversation out of view. */
const FOLD_CHARACTERS = 1_500;
const FOLD_LINES = 20;
/** Within this distance of the end, the transcript follows new entries. */
const FOLLOW_PX = 48;
const MENTION = /((?<![\w.])@\w(?:[\w.@-]*\w)?)/;

const DELIVERY_ICONS = /** @type {const} */ ({ sending: "clock", sent: "check", read: "check-check" });
const EVENT_ICONS = /** @type {const} */ ({
  KIND_JOINED: "user-check",
  KIND_REQUEUED: "rotate-ccw",
  KIND_HELD: "pause",
  KIND_RESUMED: "play",
  KIND_TRANSFERRED: "arrow-right-left",
  KIND_CLOSED: "circle-check",
  KIND_ABANDONED: "log-out",
});

/** The translations of the reasons that the cluster gives for a hold or a requeue. */
const REASONS = new Map(/** @type {const} */ ([
  ["agent busy", "agentBusy"],
  ["agent disconnected", "agentDisconnected"],
  ["agent logged out", "agentLoggedOut"],
  ["by a supervisor", "bySupervisor"],
  ["by the agent", "byAgent"],
  ["customer idle", "customerIdle"],
  ["no first response", "noFirstReply"],
]).map(([text, key]) => [String(text), key]));

/** Puts each note after the item that it followed. @param {api.TranscriptItem[]} items @param {api.InternalNote[]} notes */
function interleave(items, notes) {
  const position = (/** @type {Entry} */ entry) => ("sequence" in entry ? Number(entry.sequence) : Number(entry.afterSequence) + 0.5);
  return [...items, ...notes].sort((a, b) => position(a) - position(b));
}

/** @param {api.Author | undefined} author */
function nameOf(author) {
  if (author?.kind === "KIND_SUPERVISOR" && author.name) return staffName(author.name);
  return author?.displayName || (author?.kind === "KIND_CUSTOMER" ? t("customer") : author?.name) || t("system");
}

/** Adds the role to a supervisor's name, unless the name already has it. @param {string} name */
function supervisorCaption(name) {
  return name.toLowerCase().includes(t("supervisorRole").toLowerCase()) ? plain(name) : t("supervisor", { name });
}

/** @param {Int64} wallMs */
function timestamp(wallMs) {
  const isToday = new Date(Number(wallMs)).toDateString() === new Date(connection.now()).toDateString();
  return html`<time>${isToday ? time(wallMs) : dateTime(wallMs)}</time>`;
}

/** @param {string} text */
function markMentions(text) {
  return text.split(MENTION).map((part, at) => (at % 2 ? html`<b class="toned accent">${part}</b>` : part));
}

/**
 * A text that is folded if it exceeds `characters` or `lines`.
 * @param {{text: string, lang?: string, isNote?: boolean, characters?: number, lines?: number}} props
 */
export function FoldedText({ text, lang, isNote, characters = FOLD_CHARACTERS, lines = FOLD_LINES }) {
  const [isOpen, setOpen] = useState(false);
  const body = html`<${MessageText} text=${text} lang=${lang} decorate=${isNote ? markMentions : undefined} />`;
  if (text.length <= characters && text.split("\n").length <= lines) return body;
  return html`<div class=${isOpen ? "" : "folded"}>${body}</div>
    <button type="button" class="unfold" aria-expanded=${isOpen} onClick=${() => setOpen(!isOpen)}>
      ${t(isOpen ? "showLess" : "showAll")}
    </button>`;
}

/** @param {{name: string, text: string, lang: string, kind?: api.Author_Kind, wallMs?: Int64, delivery?: Delivery}} props */
function MessageRow({ name, text, lang, kind, wallMs, delivery }) {
  const isAutomatic = kind === "KIND_SYSTEM" || kind === "KIND_BOT";
  const caption = isAutomatic ? t("automatic") : kind === "KIND_SUPERVISOR" ? supervisorCaption(name) : "";
  return html`<div class="msg ${kind === "KIND_CUSTOMER" ? "" : "out"} ${isAutomatic ? "automatic" : ""}">
    ${isAutomatic ? html`<span class="avatar s violet">${icon("zap", "xs")}</span>` : html`<${Avatar} name=${name} size="s" />`}
    <div class="bubble">
      ${caption ? html`<p class="caption clip">${caption}</p>` : html`<span class="sr">${plain(name)}: </span>`}
      <${FoldedText} text=${text} lang=${lang} />
      <span class="stamp">${wallMs && timestamp(wallMs)} ${delivery && [icon(DELIVERY_ICONS[delivery], "xs"), t(delivery)]}</span>
    </div>
  </div>`;
}

/** @param {{name: string, text: string, lang: string, kind?: api.Author_Kind, wallMs?: Int64}} props */
function NoteRow({ name, text, lang, kind, wallMs }) {
  return html`<div class="msg out note">
    <${Avatar} name=${name} size="s" />
    <div class="bubble">
      <p class="caption row tight toned warn">
        ${icon("lock", "xs")}<b>${t(kind === "KIND_SUPERVISOR" ? "whisper" : "note")}</b>
        <span class="clip grow"> · ${plain(name)} · ${t("hidden")} </span>${wallMs ? timestamp(wallMs) : t("sending")}
      </p>
      <${FoldedText} text=${text} lang=${lang} isNote />
    </div>
  </div>`;
}

/** @param {{change: api.ConversationChange, wallMs: Int64, lang: string}} props */
function EventRow({ change: { kind, by, text }, wallMs, lang }) {
  if (kind === "KIND_UNSPECIFIED") return null;
  if (kind === "KIND_NOTICE") return html`<${MessageRow} name="" kind="KIND_SYSTEM" text=${text} lang=${lang} wallMs=${wallMs} />`;
  const reason = REASONS.get(text);
  const details = [kind !== "KIND_JOINED" && by && by.kind !== "KIND_SYSTEM" ? nameOf(by) : "", reason ? t(reason) : text].filter(Boolean);
  return html`<p class="event">
    ${icon(EVENT_ICONS[kind], "s")}
    <span class="clip"><b>${t(kind, { name: nameOf(by) })}</b>${details.map((detail) => [" · ", plain(detail)])} </span>${timestamp(wallMs)}
  </p>`;
}

/**
 * Rows take only values that keep their identity, so a row whose properties are unchanged is not rendered again.
 * @param {Entry} entry @param {string} lang @param {number | undefined} readSequence
 */
function row(entry, lang, readSequence) {
  const shared = { lang, wallMs: entry.wallMs };
  if (!("sequence" in entry)) {
    return html`<${NoteRow} key="n${entry.number}" name=${nameOf(entry.author)} kind=${entry.author?.kind} text=${entry.text} ...${shared} />`;
  }
  if (!entry.message) return entry.change && html`<${EventRow} key=${entry.sequence} change=${entry.change} ...${shared} />`;
  const { author, text, requestId } = entry.message;
  const hasDelivery = readSequence !== undefined && author?.kind !== "KIND_CUSTOMER";
  const delivery = hasDelivery ? (Number(entry.sequence) <= readSequence ? "read" : "sent") : undefined;
  return html`<${MessageRow} key="${author?.kind} ${requestId || entry.sequence}" name=${nameOf(author)} kind=${author?.kind} text=${text}
    delivery=${delivery} ...${shared} />`;
}

/**
 * The key is the stored message's, so that a screen reader announces a reply once.
 * @param {Unsent} unsent @param {string} lang
 */
function unsentRow({ requestId, text, isNote, author }, lang) {
  return html`<${isNote ? NoteRow : MessageRow} key="KIND_AGENT ${requestId}" name=${author} text=${text} lang=${lang} delivery="sending" />`;
}

/**
 * Fills the remaining height of a flex column, and follows new entries unless the reader has scrolled up. Give it the
 * conversation's ID as its `key`, and new arrays whenever their contents change.
 * @param {{
 *   items: api.TranscriptItem[], notes: api.InternalNote[], lang: string,
 *   unsent?: Unsent[], readSequence?: number, typing?: string,
 * }} props `readSequence` is how far the customer has read, and `typing` names the participant who is typing.
 */
export function Transcript({ items, notes, lang, unsent = [], readSequence, typing }) {
  const entries = useMemo(() => interleave(items, notes), [items, notes]);
  const log = useRef(/** @type {HTMLElement | null} */ (null));
  // While the reader has scrolled up, this is the index of the first rendered entry, which then stays in place.
  const [heldStart, setHeldStart] = useState(/** @type {number | undefined} */ (undefined));
  const view = useRef({ isFollowing: true, top: 0, restoreFromEnd: 0, unsentId: "" }).current;
  const start = heldStart ?? Math.max(0, entries.length - PAGE_ENTRIES);

  function follow() {
    view.isFollowing = true;
    setHeldStart(undefined);
    keepPosition();
  }
  function keepPosition() {
    const element = log.current;
    if (!element || !(view.isFollowing || view.restoreFromEnd)) return;
    element.scrollTop = element.scrollHeight - view.restoreFromEnd;
    Object.assign(view, { top: element.scrollTop, restoreFromEnd: 0 });
  }
  function onScroll() {
    // A scroll event can arrive after the transcript is unmounted.
    if (!log.current) return;
    const { scrollTop, scrollHeight, clientHeight } = log.current;
    view.isFollowing = scrollHeight - scrollTop - clientHeight < FOLLOW_PX || (view.isFollowing && scrollTop >= view.top);
    view.top = scrollTop;
    setHeldStart(view.isFollowing ? undefined : start);
  }
  function showEarlier() {
    const element = /** @type {HTMLElement} */ (log.current);
    Object.assign(view, { isFollowing: false, restoreFromEnd: element.scrollHeight - element.scrollTop });
    element.focus({ preventScroll: true });
    setHeldStart(Math.max(0, start - PAGE_ENTRIES));
  }

  useLayoutEffect(() => {
    const newest = unsent.at(-1)?.requestId;
    if (newest && newest !== view.unsentId) follow();
    else keepPosition();
    view.unsentId = newest ?? "";
  });
  useLayoutEffect(() => {
    const observer = new ResizeObserver(keepPosition);
    if (log.current) observer.observe(log.current);
    return () => observer.disconnect();
  }, []);

  // Read receipts are not stored, but a customer who writes has seen what came before.
  const answered = Number(items.findLast(({ message }) => message?.author?.kind === "KIND_CUSTOMER")?.sequence ?? 0);
  const read = readSequence === undefined ? undefined : Math.max(readSequence, answered);
  const rows = [...entries.slice(start).map((entry) => row(entry, lang, read)), ...unsent.map((it) => unsentRow(it, lang))];
  return html`<div class="transcript">
    <div ref=${log} class="scroll" role="log" aria-label=${t("transcript")} tabindex="0" onScroll=${onScroll}>
      ${start > 0 && html`<button type="button" class="btn small earlier" onClick=${showEarlier}>${t("showEarlier")}</button>`}
      ${rows}
    </div>
    <p class="typing clip muted xs">${typing && t("typing", { name: typing })}</p>
    ${heldStart !== undefined && html`<button type="button" class="btn small latest" onClick=${() => (log.current?.focus(), follow())}>
      ${icon("arrow-down")}${t("latest")}
    </button>`}
  </div>`;
}
