// Keeps the place of a visitor who has scrolled up, and shows them that a reply has arrived.

import { html, useLayoutEffect } from "../../lib/preact.js";
import { t } from "../messages.js";
import { icon } from "../parts.js";
import { shownTicket } from "./history.js";

/** Within this distance of the end, the thread follows new messages. */
const FOLLOW_PX = 40;

/**
 * The thread scrolls from its end, so whatever is added below a row pushes it up. This scrolls it back.
 * @param {HTMLElement} thread @param {import("../conversation.js").Conversation} conversation
 */
function keepPlace(thread, { isScrolledUp }) {
  const pane = /** @type {HTMLElement} */ (thread.firstElementChild);
  /** @type {HTMLElement | undefined} */
  let row;
  let belowPx = 0;
  const measure = () => pane.offsetHeight - (row?.offsetTop ?? 0);
  function keep() {
    if (row?.isConnected && measure() !== belowPx) thread.scrollTop -= measure() - belowPx;
    isScrolledUp.value = thread.scrollTop < -FOLLOW_PX;
    const { top } = thread.getBoundingClientRect();
    const rows = isScrolledUp.peek() ? [...pane.querySelectorAll("div.msg")] : [];
    row = /** @type {HTMLElement[]} */ (rows).find((other) => other.getBoundingClientRect().top >= top);
    belowPx = measure();
  }
  const observer = new ResizeObserver(keep);
  observer.observe(pane);
  thread.addEventListener("scroll", keep);
  return () => {
    observer.disconnect();
    thread.removeEventListener("scroll", keep);
    isScrolledUp.value = false;
  };
}

/** @param {{conversation: import("../conversation.js").Conversation, scroller: {current: HTMLElement | null}}} props */
export function NewReplies({ conversation, scroller }) {
  useLayoutEffect(() => (scroller.current ? keepPlace(scroller.current, conversation) : undefined), [conversation]);
  const isOver = !conversation.id.value || conversation.hasEnded.value;
  const count = conversation.unread.value || Number(isOver && !!shownTicket(conversation)?.ticket?.unread);
  if (!conversation.isScrolledUp.value || count === 0) return null;
  function jump() {
    scroller.current?.scrollTo(0, 0);
    scroller.current?.focus();
  }
  return html`<div class="news">
    <button type="button" class="btn primary" onClick=${jump}>${icon("chevron-down")}${t("unread", { count })}</button>
  </div>`;
}
