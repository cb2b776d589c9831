// A conversation's messages, events and internal notes, as staff see them.

import { html, useLayoutEffect, useMemo, useRef, useState } from "../lib/preact.js";
import { icon } from "./icon.js";
import { t } from "./transcript-messages.js";
import { row, unsentRow } from "./transcript-rows.js";

export { FoldedText } from "./transcript-rows.js";

/** @typedef {import("./transcript-rows.js").Entry} Entry */
/** @typedef {import("./transcript-rows.js").Unsent} Unsent */

/** How many entries are rendered at first, and added by each "Show earlier messages". */
const PAGE_ENTRIES = 150;
/** Within this distance of the end, the transcript follows new entries. */
const FOLLOW_PX = 48;

/** Puts each note and each change of the channel after the item that it followed. @param {Entry[]} entries */
function interleave(entries) {
  const position = (/** @type {Entry} */ entry) =>
    "sequence" in entry ? Number(entry.sequence) : Number(entry.afterSequence) + 0.5;
  return entries.toSorted((a, b) => position(a) - position(b) || Number(a.wallMs) - Number(b.wallMs));
}

/**
 * Fills the remaining height of a flex column, and follows new entries unless the reader has scrolled up. Give it the
 * conversation's ID as its `key`, and new arrays whenever their contents change.
 * @param {{
 *   conversation: api.ConversationSummary, items: api.TranscriptItem[], notes: api.InternalNote[],
 *   unsent?: Unsent[], readSequence?: number, typing?: string, delivery?: channels.GetDeliveryResponse,
 *   readings?: Map<Int64, import("./transcript-rows.js").Reading>, annotate?: (item: api.TranscriptItem) => import("../lib/preact.js").Children,
 * }} props `readSequence` is how far the customer has read, and `typing` names the participant who is typing. `annotate` renders
 * something below each message.
 */
export function Transcript({
  conversation,
  items,
  notes,
  unsent = [],
  readSequence,
  typing,
  delivery,
  readings,
  annotate,
}) {
  const entries = useMemo(
    () => interleave([...items, ...notes, ...(delivery?.changes ?? [])]),
    [items, notes, delivery],
  );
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
  const { conversationId, language: lang, asynchronous: foldsQuotes } = conversation;
  const context = { conversationId, lang, foldsQuotes, readSequence: read, delivery, readings };
  const annotation = (/** @type {Entry} */ entry) =>
    annotate && "sequence" in entry && entry.message ? [annotate(entry)] : [];
  const rows = [
    ...entries.slice(start).flatMap((entry) => [row(entry, context), ...annotation(entry)]),
    ...unsent.map((message) => unsentRow(message, context)),
  ];
  return html`<div class="transcript">
    <div ref=${log} class="scroll" role="log" aria-label=${t("transcript")} tabindex="0" onScroll=${onScroll}>
      ${start > 0 && html`<button type="button" class="btn small earlier" onClick=${showEarlier}>${t("showEarlier")}</button>`}
      ${rows}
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
