// Whether the composer writes a reply or a note, and whether it is in use.
//
// Invariant: a note that the user has begun becomes a reply only if they choose that.

import { useLayoutEffect, useRef, useState } from "../../../lib/preact.js";
import { focusRequest } from "../../agent/actions.js";
import { currentView } from "../../paths.js";
import { draftKey, hasDraft, saved } from "../../thread/saved.js";
import { askAboutForward, changeKind, currentEnvelope } from "./audience.js";
import { isWrittenMail } from "../mail/mail.js";
import { refusalOf } from "../sending/outbox.js";

/** @typedef {import("../../thread/saved.js").Mode} Mode */
/** @typedef {import("../../ticket/page.js").Item} Item */

/** Returns what a composer shows until it is used: the draft that was changed last. @param {Item} item @returns {Mode} */
function startMode({ id, ticket, work }) {
  // The other rows of the Live view take whispers, so a reply field would surprise the supervisor.
  const isWatching = currentView() === "live" && !!ticket && !work && !hasDraft(id, "reply");
  const isNote = hasDraft(id, "note") && (saved(id, "mode") === "note" || !hasDraft(id, "reply"));
  return refusalOf(id)?.mode ?? (isNote || isWatching || ticket?.problem ? "note" : "reply");
}

/**
 * Tracks the mode, and moves the focus into the text on request.
 * @param {Item} item @param {import("../index.js").Medium} medium @param {boolean} canReply @param {import("../tools.js").HandleRef} handle
 */
export function useMode(item, medium, canReply, handle) {
  const { id, ticket, page } = item;
  const [chosen, setChosen] = useState(/** @type {Mode | undefined} */ (undefined));
  const [isUsed, setUsed] = useState(false);
  const [focusCount, setFocusCount] = useState(0);
  const isMovingFocus = useRef(false);
  const wanted = chosen ?? startMode(item);
  const mode = canReply ? wanted : "note";
  function use() {
    setChosen(mode);
    setUsed(true);
  }
  /** @param {Mode} next */
  function switchTo(next, opens = true) {
    setChosen(next);
    setFocusCount((count) => count + 1);
    if (opens) setUsed(true);
  }
  /** Switches to a kind of mail. @param {import("./audience.js").Kind} kind @param {number} [sequence] */
  function write(kind, sequence) {
    const before = currentEnvelope(item);
    const latest = page?.entries.findLast(isWrittenMail)?.sequence;
    const forwarded = kind === "forward" ? sequence || before.sequence || latest : 0;
    function change() {
      if (kind !== before.kind || forwarded !== before.sequence) changeKind(item, kind, forwarded);
      switchTo("reply");
    }
    if (before.kind === "forward" && kind !== "forward" && hasDraft(id, "reply")) askAboutForward(item, kind, change);
    else change();
  }
  useLayoutEffect(() => {
    isMovingFocus.current = true;
    if (focusCount > 0) handle.current?.focus();
    isMovingFocus.current = false;
  }, [focusCount]);
  useLayoutEffect(() => {
    const request = focusRequest.value;
    if (!request || (draftKey(request.id) !== draftKey(id) && request.id !== ticket?.ticketId)) return;
    focusRequest.value = undefined;
    if (request.mode === "forward") write("forward", request.sequence);
    // An agent who has taken a mail reads it first.
    else switchTo(request.mode ?? wanted, !!request.mode || medium !== "mail");
  }, [focusRequest.value]);
  const onFocus = () => isMovingFocus.current || use();
  return { mode, isUsed, use, onFocus, rest: () => setUsed(false), switchTo, write };
}
