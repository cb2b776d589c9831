// Tracks which messages of the open thread the user has seen, and asks before a reply or a status skips an unseen one.
//
// Invariant: a message is seen only once it has been on the screen: inside the timeline's visible part, in a visible tab,
// and not behind a dialog. Having loaded it is not enough.

import { me } from "../../app/session.js";
import { Dialog } from "../../components/dialog.js";
import { showDialog } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { plain } from "../../components/text/text.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection } from "../../lib/api/connection.js";
import { html, signal, useLayoutEffect, useMemo, useRef } from "../../lib/preact.js";
import { excerpt } from "../agent/work.js";
import { t } from "../messages.js";
import { isOpenItem } from "../paths.js";
import { saved, setSaved } from "./saved.js";
import { advance, unreadRows } from "../timeline/unread.js";

/** @typedef {import("../ticket/page.js").Item} Item */
/** @typedef {import("../timeline/rows.js").Row} Row */

/** How often the screen is checked while there is something to see. */
const CHECK_MS = 200;
/** A mail must stay in view this long, because those around it change their size as they load. */
const MAIL_DWELL_MS = 600;
/** This much of a long message shows its sender and its first line. */
const SHOWN_PX_MIN = 120;
/** A mail's text starts below its header, so this much of it may be scrolled away. */
const HEADER_PX = 60;
const QUOTES_MAX = 3;

export const isPageVisible = signal(!document.hidden);
document.addEventListener("visibilitychange", () => (isPageVisible.value = !document.hidden));

/** @param {Row} row */
const elementOf = ({ key }) => document.querySelector(`.inbox .thread [data-row="${CSS.escape(key)}"]`);

/** @param {Element} element */
function isOnScreen(element) {
  const log = element.closest("[role=log]");
  if (!log || document.hidden) return false;
  const [own, frame] = [element.getBoundingClientRect(), log.getBoundingClientRect()];
  const top = Math.max(own.top, frame.top, 0);
  const bottom = Math.min(own.bottom, frame.bottom, innerHeight);
  if (bottom <= top || bottom - top < Math.min(own.height * 0.8, frame.height * 0.8, SHOWN_PX_MIN)) return false;
  // A dialog or a pane covers all of it, but a toast or a menu only a part.
  const isUncovered = (/** @type {number} */ share) =>
    log.contains(document.elementFromPoint(own.left + own.width * share, (top + bottom) / 2));
  return [0.1, 0.5, 0.9].some(isUncovered);
}

/** @param {Element} element */
function showsStart(element) {
  const frame = element.closest("[role=log]")?.getBoundingClientRect();
  const textTop = element.getBoundingClientRect().top + HEADER_PX;
  return !!frame && !document.hidden && textTop >= frame.top && textTop <= frame.bottom;
}

/** The time from opening a thread until leaving it. */
class Visit {
  openedMs = connection.now();
  /** The ID of the ticket or of the conversation. */
  id = "";
  /** The unread rows beyond the stored position. @type {Row[]} */
  unread = [];
  /** The keys of the rows that were seen. */
  seen = signal(/** @type {string[]} */ ([]));
  /** The keys of the rows that the user has chosen to act past. */
  passed = signal(/** @type {string[]} */ ([]));
  /** The keys of the unseen rows that are not on the screen now. */
  outside = signal(/** @type {string[]} */ ([]));
  /** Since when each unseen row has been on the screen. @type {Map<string, number>} */
  #shownSinceMs = new Map();
  /** The keys of the rows whose start was shown. The signature of a long mail says nothing about it. @type {Set<string>} */
  #begun = new Set();

  unseen() {
    return this.unread.filter(({ key }) => !this.seen.value.includes(key));
  }

  /** Returns the rows to ask about. */
  questionable() {
    this.check(true);
    return this.unseen().filter(({ key }) => !this.passed.value.includes(key));
  }

  /** @param {Row[]} rows */
  pass(rows) {
    this.passed.value = [...this.passed.value, ...rows.map(({ key }) => key)];
  }

  /** Records what is on the screen. A user who acts is looking at it, so nothing needs to stay longer. */
  check(isActing = false) {
    const nowMs = performance.now();
    const shownSinceMs = new Map();
    const [seen, outside] = /** @type {[string[], string[]]} */ ([[], []]);
    for (const row of this.unseen()) {
      const element = elementOf(row);
      const sinceMs = this.#shownSinceMs.get(row.key) ?? nowMs;
      if (element && (!row.entry?.mail || showsStart(element))) this.#begun.add(row.key);
      // The timeline has left it out, because much has happened since.
      if (!element) seen.push(row.key);
      else if (!this.#begun.has(row.key) || !isOnScreen(element)) outside.push(row.key);
      else if (isActing || !row.entry?.mail || nowMs - sinceMs >= MAIL_DWELL_MS) seen.push(row.key);
      else shownSinceMs.set(row.key, sinceMs);
    }
    this.#shownSinceMs = shownSinceMs;
    if (outside.join() !== this.outside.value.join()) this.outside.value = outside;
    if (seen.length === 0) return;
    this.seen.value = [...this.seen.value, ...seen];
    const firstUnseen = this.unread.findIndex(({ key }) => !this.seen.value.includes(key));
    const allSeen = firstUnseen < 0 ? this.unread : this.unread.slice(0, firstUnseen);
    if (allSeen.length > 0) setSaved(this.id, "seen", allSeen.reduce(advance, saved(this.id, "seen")));
  }
}

const current = signal(/** @type {Visit | undefined} */ (undefined));

/** A reply since the user began theirs is unread, however long ago that was. @param {Item} item @param {Row[]} rows @param {number} openedMs */
function unreadIn({ id, ticket }, rows, openedMs) {
  // The ticket still awaits a reply if one has crossed the customer's last message.
  const unanswered = ticket?.awaitsReply
    ? rows.findLast(({ message }) => message?.kind === "KIND_CUSTOMER")
    : undefined;
  const sinceMs = Math.min(
    openedMs,
    saved(id, "replyStart")?.wallMs ?? Infinity,
    Number(unanswered?.wallMs ?? Infinity),
  );
  return unreadRows(rows, me(), saved(id, "seen"), sinceMs);
}

/** Returns the keys of the rows that are unread when a thread opens. @param {Item} item @param {Row[]} rows */
export function unreadKeys(item, rows) {
  return unreadIn(item, rows, connection.now()).map(({ key }) => key);
}

/** Follows what the user sees of a thread, and returns the messages that they have not seen. @param {Item} item @param {Row[]} rows */
export function useSeen(item, rows) {
  const visit = useMemo(() => new Visit(), []);
  visit.id = item.id;
  visit.unread = unreadIn(item, rows, visit.openedMs);
  const unseen = visit.unseen();
  const isWatching = unseen.length > 0 && isPageVisible.value;
  useLayoutEffect(() => {
    current.value = visit;
    return () => {
      if (current.peek() === visit) current.value = undefined;
    };
  }, []);
  useLayoutEffect(() => visit.check(), [unseen.map(({ key }) => key).join(), isWatching]);
  useLayoutEffect(() => {
    if (!isWatching) return undefined;
    const timer = setInterval(() => visit.check(), CHECK_MS);
    const controller = new AbortController();
    for (const type of ["pointerdown", "keydown"])
      addEventListener(type, () => visit.check(true), { capture: true, signal: controller.signal });
    return () => {
      clearInterval(timer);
      controller.abort();
    };
  }, [isWatching]);
  return unseen;
}

/** Scrolls to the start of a row. @param {Row | undefined} row */
function show(row) {
  const element = row && elementOf(row);
  const log = element?.closest("[role=log]");
  if (element && log) log.scrollTop += element.getBoundingClientRect().top - log.getBoundingClientRect().top;
}

/** Says that the open thread has unseen messages outside the screen, and leads there. */
export function UnseenNotice() {
  const visit = current.value;
  const keys = visit?.outside.value ?? [];
  /** @param {{currentTarget: HTMLElement}} event */
  function onClick({ currentTarget }) {
    // The button is about to disappear.
    if (document.activeElement === currentTarget)
      /** @type {HTMLElement | null} */ (document.querySelector(".inbox .thread [role=log]"))?.focus();
    show(visit?.unread.find(({ key }) => keys.includes(key)));
  }
  if (keys.length === 0) return null;
  return html`<button type="button" class="unseen-notice" onMouseDown=${(/** @type {Event} */ event) => event.preventDefault()} onClick=${onClick}>
    ${icon("message-square", "s")}<b class="grow clip">${t("unseenMessages", { count: keys.length })}</b><span>${t("showUnseen")}</span>
  </button>`;
}

/** @param {Row} row */
function quoteOf({ entry, message }) {
  const { text = "", files = [], author } = message ?? {};
  const name = entry?.mail?.from?.name || entry?.actorName || author?.displayName;
  const words = excerpt(text.trim() || files.map((file) => file.name).join(", "), 300);
  return name ? `${name}: ${words}` : words;
}

/**
 * The focus starts on the way back to the message, so that pressing Enter twice sends nothing.
 * @param {{rows: Row[], label: string, onClose: () => void, onAnswer: (isAgreed: boolean) => void}} props
 */
function UnseenDialog({ rows, label, onClose, onAnswer }) {
  const isAgreed = useRef(false);
  useLayoutEffect(() => () => onAnswer(isAgreed.current), []);
  async function agree() {
    isAgreed.current = true;
  }
  function read() {
    onClose();
    show(rows[0]);
  }
  return html`<${Dialog} title=${t("unseenMessages", { count: rows.length })} description=${t("unseenText")} submitLabel=${label}
    onSubmit=${agree} onClose=${onClose}>
    ${rows.slice(-QUOTES_MAX).map((row) => html`<blockquote key=${row.key} class="unseen-quote wrap">${plain(quoteOf(row))}</blockquote>`)}
    <p><button type="button" class="btn" onClick=${read}>${icon("eye")}${t("showInTimeline")}</button></p>
  <//>`;
}

/** @param {string} id */
const questionableIn = (id) => (isOpenItem(id) && current.peek()?.questionable()) || [];

/** Returns true if `mayPassUnseen` would ask. @param {string} id */
export const hasUnseen = (id) => questionableIn(id).length > 0;

/**
 * Asks before a reply or a status passes messages of the open thread that the user has not seen. Returns true if there
 * are none, or if the user agrees. It asks only once about each.
 * @param {string} id The ID of a ticket or of a conversation. @param {string} label The button that agrees.
 * @returns {Promise<boolean>}
 */
export async function mayPassUnseen(id, label = t("continueAnyway")) {
  const visit = current.peek();
  for (let rows = questionableIn(id); rows.length > 0; rows = questionableIn(id)) {
    const asked = rows;
    const isAgreed = await new Promise((onAnswer) =>
      showDialog(
        (onClose) => html`<${UnseenDialog} rows=${asked} label=${label} onClose=${onClose} onAnswer=${onAnswer} />`,
      ),
    );
    if (!isAgreed) return false;
    visit?.pass(asked);
  }
  return true;
}

/**
 * Asks in a dialog that must stay open. Submitting it again agrees.
 * @param {string[]} ids The tickets that the dialog changes.
 * @throws {ApiError} With the question, if one of them is open and has unseen messages.
 */
export function askInDialog(ids) {
  const rows = ids.flatMap(questionableIn);
  current.peek()?.pass(rows);
  const quotes = rows.slice(-QUOTES_MAX).map((row) => `“${quoteOf(row)}”`);
  if (rows.length > 0) throw new ApiError({ message: t("unseenInDialog", { quotes: quotes.join(" ") }) });
}
