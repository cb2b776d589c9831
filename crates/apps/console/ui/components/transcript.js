// A conversation's messages, events and internal notes, as staff see them.

import { html, useLayoutEffect, useMemo, useRef, useState } from "../lib/preact.js";
import { icon } from "./icon.js";
import { t } from "./transcript-messages.js";
import { row } from "./transcript-rows.js";

export { FoldedText } from "./transcript-rows.js";

/** Added to the number of a reply from the ticket's timeline, which is placed by its time. The server uses the same. */
export const TIMELINE_OFFSET = 2 ** 52;

/** @typedef {import("./transcript-rows.js").Entry} Entry */
/** @typedef {import("../lib/preact.js").Children} Children */

/** How many entries are rendered at first, and added by each "Show earlier messages". */
const PAGE_ENTRIES = 150;
/** Within this distance of the end, the transcript follows new entries. */
const FOLLOW_PX = 48;
const ANCHOR_MARGIN_PX = 12;

/**
 * Fills the remaining height of a flex column, and follows new entries unless the reader has scrolled up. It does not
 * scroll past the start of an element with `data-start`, such as a long mail.
 * @template T
 * @param {{label: string, entries: T[], render: (entry: T) => Children, typing?: string, ownId?: string, first?: Children}} props
 * `typing` names the participant who is typing. `ownId` identifies the reader's newest message, to which the log jumps.
 * `first` appears above the first entry.
 */
export function Log({ label, entries, render, typing, ownId = "", first }) {
  const log = useRef(/** @type {HTMLElement | null} */ (null));
  // While the reader has scrolled up, this is the index of the first rendered entry, which then stays in place.
  const [heldStart, setHeldStart] = useState(/** @type {number | undefined} */ (undefined));
  const view = useRef({ isFollowing: true, top: 0, restoreFromEnd: 0, ownId: "" }).current;
  const observer = useMemo(() => new ResizeObserver(keepPosition), []);
  const start = heldStart ?? Math.max(0, entries.length - PAGE_ENTRIES);

  function follow() {
    view.isFollowing = true;
    setHeldStart(undefined);
    keepPosition();
  }
  function keepPosition() {
    const element = log.current;
    if (!element || !(view.isFollowing || view.restoreFromEnd)) return;
    const anchor = view.isFollowing && /** @type {HTMLElement | null} */ (element.querySelector("[data-start]"));
    element.scrollTop = anchor
      ? Math.max(element.scrollTop, anchor.offsetTop - ANCHOR_MARGIN_PX)
      : element.scrollHeight - view.restoreFromEnd;
    Object.assign(view, { top: element.scrollTop, restoreFromEnd: 0 });
  }
  function onScroll() {
    // A scroll event can arrive after the transcript is unmounted.
    if (!log.current) return;
    const { scrollTop, scrollHeight, clientHeight } = log.current;
    view.isFollowing =
      scrollHeight - scrollTop - clientHeight < FOLLOW_PX || (view.isFollowing && scrollTop >= view.top);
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
    if (ownId && ownId !== view.ownId) follow();
    else keepPosition();
    view.ownId = ownId;
    // An article, such as a mail, grows when its content arrives.
    for (const element of log.current ? [log.current, ...log.current.querySelectorAll("article")] : [])
      observer.observe(element);
  });
  useLayoutEffect(() => () => observer.disconnect(), []);

  return html`<div class="transcript">
    <div ref=${log} class="scroll" role="log" aria-label=${label} tabindex="0" onScroll=${onScroll}>
      ${start > 0 ? html`<button type="button" class="btn small earlier" onClick=${showEarlier}>${t("showEarlier")}</button>` : first}
      ${entries.slice(start).flatMap(render)}
    </div>
    <p class="typing clip muted xs">${typing && t("typing", { name: typing })}</p>
    ${
      heldStart !== undefined &&
      html`<button type="button" class="btn small latest" onClick=${() => {
        log.current?.focus();
        follow();
      }}>
        ${icon("arrow-down")}${t("latest")}
      </button>`
    }
  </div>`;
}

/**
 * Puts each note and each change of the channel after the item that it followed.
 * @param {api.TranscriptItem[]} items @param {(api.InternalNote | channels.RouteChange)[]} others @returns {Entry[]}
 */
function interleave(items, others) {
  const isOwn = (/** @type {{sequence: Int64}} */ item) => Number(item.sequence) < TIMELINE_OFFSET;
  const own = items.filter(isOwn);
  /** @param {Entry} entry */
  function position(entry) {
    if ("sequence" in entry && isOwn(entry)) return Number(entry.sequence);
    if ("afterSequence" in entry) return Number(entry.afterSequence) + 0.5;
    return Number(own.findLast(({ wallMs }) => Number(wallMs) <= Number(entry.wallMs))?.sequence ?? 0) + 0.5;
  }
  return [...items, ...others].sort((a, b) => position(a) - position(b) || Number(a.wallMs) - Number(b.wallMs));
}

/**
 * Give it the conversation's ID as its `key`, and new arrays whenever their contents change.
 * @param {{
 *   conversation: api.ConversationSummary, items: api.TranscriptItem[], notes: api.InternalNote[],
 *   changes?: channels.RouteChange[], replies?: Map<Int64, tickets.ReplyDelivery>,
 *   readings?: Map<Int64, import("./transcript-rows.js").Reading>, annotate?: (item: api.TranscriptItem) => Children,
 *   first?: Children,
 * }} props `replies` has the deliveries by sequence number. `annotate` renders something below each message.
 */
export function Transcript({ conversation, items, notes, changes, replies, readings, annotate, first }) {
  const entries = useMemo(() => interleave(items, [...notes, ...(changes ?? [])]), [items, notes, changes]);
  const { conversationId, language: lang, asynchronous: foldsQuotes } = conversation;
  const isCall = conversation.thread.startsWith("call:");
  const context = { conversationId, lang, foldsQuotes, isCall, replies, readings };
  /** @param {Entry} entry */
  const render = (entry) => [
    row(entry, context),
    ...(annotate && "sequence" in entry && entry.message ? [annotate(entry)] : []),
  ];
  return html`<${Log} label=${t("transcript")} entries=${entries} render=${render} first=${first} />`;
}
