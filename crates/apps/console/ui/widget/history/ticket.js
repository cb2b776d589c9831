// What a ticket adds to the chat view: its messages outside the current conversation, and its status.

import { connection } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { batch, html, useEffect } from "../../lib/preact.js";
import { fetchTicketFile } from "../../lib/api/ticket-files.js";
import { isFromCustomer } from "../conversation.js";
import { loadedTicket, refreshTickets, shownTicket } from "../extras/history.js";
import { useIsVisible } from "../extras/parts.js";
import { TicketSurvey } from "../extras/survey.js";
import { Problem } from "../parts.js";
import { Incoming, Outgoing } from "../transcript.js";
import { ByEmail } from "./email.js";
import { statusOf } from "./list.js";
import { t } from "./messages.js";

/** @typedef {import("../session.js").Session} Session */

/** How often a ticket is read while no stream brings its news. */
const ACTIVE_POLL_MS = 5_000;
const RESOLVED_POLL_MS = 30_000;
/** How long a reply in a live chat is left unanswered before its receipt. The server mails it after two minutes. */
const RECEIPT_DELAY_MS = 30_000;
/** A message shows its time if it follows a pause of this length. */
const PAUSE_MS = 15 * 60_000;

/** @param {string} ticketId @param {tickets.CustomerComment[]} comments */
function rowsOf(ticketId, comments) {
  return comments.flatMap(({ sequence, fromCustomer, authorName, text, attachments, wallMs }, at) => {
    const files = attachments.map((file) => ({
      ...file,
      load: (/** @type {AbortSignal | undefined} */ signal) => fetchTicketFile(ticketId, sequence, file.id, signal),
    }));
    const author = /** @type {api.CustomerAuthor} */ ({ kind: "KIND_AGENT", displayName: authorName });
    const message = fromCustomer
      ? html`<${Outgoing} key="comment ${sequence}" text=${text} attachments=${files} lang="" />`
      : html`<${Incoming} key="comment ${sequence}" text=${text} attachments=${files} lang="" author=${authorName ? author : undefined} />`;
    const followsPause = Number(wallMs) - Number(comments[at - 1]?.wallMs ?? 0) > PAUSE_MS;
    return followsPause ? [html`<p key="time ${sequence}" class="event">${dateTime(wallMs)}</p>`, message] : [message];
  });
}

/** Returns the ticket's messages from before and after the current conversation. @param {Session} session */
export function ticketRows({ conversation, outbox }) {
  const shown = shownTicket(conversation);
  if (!shown) return undefined;
  const messages = [...conversation.items.value.flatMap((item) => item.message ?? []), ...outbox.entries.value];
  const elsewhere = new Set(messages.map((message) => message.requestId));
  const isSameConversation = shown.conversationId === conversation.id.value;
  const comments = shown.comments.filter(
    ({ inConversation, messageId }) =>
      !(inConversation && isSameConversation) && !(messageId && elsewhere.has(messageId)),
  );
  const openedMs = Number(conversation.summary.value?.openedWallMs ?? Infinity);
  const earlier = comments.filter((comment) => Number(comment.wallMs) < openedMs);
  const later = comments.filter((comment) => Number(comment.wallMs) >= openedMs);
  const ticketId = conversation.ticketId.value;
  return { earlier: rowsOf(ticketId, earlier), later: rowsOf(ticketId, later) };
}

/** Loads the current ticket, follows it into a new conversation, and marks it as read. @param {Session} session @param {AbortSignal} signal */
async function loadTicket(session, signal) {
  const { conversation, outbox } = session;
  const { id: conversationId, ticketId } = conversation.shared.peek();
  if (!conversationId && !ticketId) return;
  const request = conversationId ? { conversationId } : { ticketId };
  const found = await connection.call("TicketService/GetMyTicket", request, { signal }).catch((error) => {
    if (error.reason !== "NOT_FOUND") throw error;
  });
  const isCurrent =
    conversationId === conversation.id.peek() && (conversationId || ticketId === conversation.ticketId.peek());
  if (signal.aborted || !isCurrent) return;
  if (!found?.ticket) {
    if (ticketId) conversation.update({ ticketId: "" });
    return;
  }
  const { ticket, comments } = found;
  const stored = new Set(comments.map((comment) => comment.messageId));
  batch(() => {
    loadedTicket.value = { ...found, owner: conversation, conversationId };
    outbox.entries.value = outbox.entries
      .peek()
      .filter((entry) => entry.conversationId || !stored.has(entry.requestId));
    if (!conversationId && ticket.conversationId) conversation.select(ticket.conversationId, ticket.ticketId);
    else if (ticket.ticketId !== ticketId) conversation.update({ ticketId: ticket.ticketId });
  });
  if (!ticket.unread || document.hidden || conversation.isScrolledUp.peek()) return;
  const read = { ticketId: ticket.ticketId, sequence: comments.at(-1)?.sequence };
  await connection.call("TicketService/MarkMyTicketRead", read, { signal: session.signal });
  await refreshTickets(session);
}

/** The replies whose receipt is stored or on its way. @type {WeakSet<api.CustomerTranscriptItem>} */
const confirmed = new WeakSet();

/** Stores how far the visitor has read a live chat, unless their own message shows it. @param {Session} session */
async function confirmReading(session) {
  const { conversation, signal } = session;
  const { id: conversationId, read } = conversation.shared.peek();
  const seen = conversation.items
    .peek()
    .findLast(({ message, sequence }) => message && message.author?.kind !== "KIND_BOT" && Number(sequence) <= read);
  if (!seen || isFromCustomer(seen) || confirmed.has(seen) || conversation.summary.peek()?.asynchronous) return;
  confirmed.add(seen);
  try {
    // A page that is closing can still make one call, but does not get its response.
    const receipt = { conversationId, conversationSequence: seen.sequence };
    await connection.call("TicketService/MarkMyTicketRead", receipt, { signal, keepalive: true });
    await refreshTickets(session);
  } catch {
    confirmed.delete(seen);
  }
}

/** Sends a live chat's receipt in a pause, and when the visitor looks away or leaves. @param {Session} session @param {boolean} isVisible */
function useLiveReceipts(session, isVisible) {
  const { id, read } = session.conversation.shared.value;
  const hasItems = session.conversation.items.value.length > 0;
  useEffect(() => {
    const timer = setTimeout(() => void confirmReading(session), isVisible ? RECEIPT_DELAY_MS : 0);
    return () => clearTimeout(timer);
  }, [session, id, read, hasItems, isVisible]);
  useEffect(() => {
    const confirm = () => void confirmReading(session);
    // Effects do not run again in a page that is closing.
    const confirmIfHidden = () => document.hidden && confirm();
    addEventListener("pagehide", confirm);
    document.addEventListener("visibilitychange", confirmIfHidden);
    return () => {
      removeEventListener("pagehide", confirm);
      document.removeEventListener("visibilitychange", confirmIfHidden);
      confirm();
    };
  }, [session]);
}

/** Keeps the current ticket loaded, and shows its status and the offers of email. @param {{session: Session}} props */
export function TicketFooter({ session }) {
  const { conversation, outbox } = session;
  const [id, isVisible] = [conversation.id.value, useIsVisible()];
  const ticket = shownTicket(conversation)?.ticket;
  const isOngoing = !!id && !conversation.hasEnded.value;
  const isLive = isOngoing && !conversation.summary.value?.asynchronous;
  const isResolved = ticket?.status === "TICKET_STATUS_RESOLVED";
  useLiveReceipts(session, isVisible);
  // A receipt is a write, so only outside a live chat does each new message get one.
  const version = isLive
    ? []
    : [conversation.items.value.length, outbox.entries.value.filter((entry) => entry.isStored).length];
  // Staff can undo the resolution of a chat that has just ended.
  const hasJustEnded = connection.now() - Number(conversation.items.value.at(-1)?.wallMs ?? 0) < RESOLVED_POLL_MS;
  const pollMs = isResolved && !hasJustEnded ? RESOLVED_POLL_MS : ACTIVE_POLL_MS;
  const { error } = useQuery(
    (signal) => loadTicket(session, signal),
    [
      id || conversation.ticketId.value,
      isOngoing,
      isVisible,
      version,
      !!ticket?.unread && conversation.isScrolledUp.value,
    ],
    isVisible && !isOngoing ? pollMs : 0,
  );
  const showsEmail = ticket && (!isLive || conversation.isWaiting.value);
  return html`${error && !isOngoing && html`<${Problem} text=${t("loadFailed")} />`}
    ${ticket && !isOngoing && html`<p class="event wrap" aria-live="polite">${ticket.ticketId} · ${t(`${statusOf(ticket)[0]}Text`)}</p>`}
    ${showsEmail && html`<${ByEmail} key=${ticket.ticketId} session=${session} ticket=${ticket} offersTranscript=${!isLive} />`}
    ${ticket && isResolved && !id && html`<${TicketSurvey} ticketId=${ticket.ticketId} />`}`;
}
