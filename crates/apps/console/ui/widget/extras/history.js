// Keeps the list of the customer's tickets, and loads `widget/history` once there is one.
//
// Invariant: what was loaded is stored with its conversation object, which belongs to one person's session.

import { loadRichText } from "../../components/text/text.js";
import { connection } from "../../lib/api/connection.js";
import { readRows } from "../../lib/api/pages.js";
import { effect, html, signal, untracked, useEffect } from "../../lib/preact.js";
import { session as current } from "../session.js";

/** @typedef {import("../session.js").Session} Session */
/** @typedef {import("../conversation.js").Conversation} Conversation */

const LIST_REFRESH_MS = 10_000;
const BADGE_REFRESH_MS = 60_000;
const PAGE_SIZE = 100;
/** `ListMyTickets` reaches this many tickets. */
const LISTED_MAX = 1_000;

export const historyParts = signal(/** @type {typeof import("../history/index.js") | undefined} */ (undefined));
const listed = signal(/** @type {{owner?: Conversation, rows: tickets.CustomerTicket[]}} */ ({ rows: [] }));
/** The ticket that the chat view has loaded last, and the conversation by which it was found. */
export const loadedTicket = signal(
  /** @type {{owner: Conversation, conversationId: string} & tickets.GetMyTicketResponse | undefined} */ (undefined),
);

/** @param {Session} session */
const ticketsOf = ({ conversation }) => (listed.value.owner === conversation ? listed.value.rows : []);

/** Returns the current ticket with its comments, once it is loaded. @param {Conversation} conversation */
export function shownTicket(conversation) {
  const loaded = loadedTicket.value;
  return loaded?.owner === conversation && loaded.ticket?.ticketId === conversation.ticketId.value ? loaded : undefined;
}

/** Returns the customer's tickets, most recently updated first. @param {AbortSignal} signal */
export async function listMyTickets(signal) {
  const { rows } = await readRows(
    (pageToken) => connection.call("TicketService/ListMyTickets", { pageSize: PAGE_SIZE, pageToken }, { signal }),
    (page) => page.tickets,
    LISTED_MAX,
  );
  return rows;
}

/** A visitor without a token has no tickets, and makes no call. @param {Session} session */
export async function refreshTickets({ conversation, isResumed, signal }) {
  if (!connection.token || isResumed) return;
  const rows = await listMyTickets(signal).catch(() => undefined);
  if (rows && !signal.aborted) listed.value = { owner: conversation, rows };
}

/** Returns the tickets with an unread answer that the current conversation does not count. @param {Session} session */
export function unreadTickets(session) {
  const { id, ticketId, unread } = session.conversation;
  /** @param {tickets.CustomerTicket} ticket */
  const isCounted = (ticket) =>
    (!!id.value && ticket.conversationId === id.value) || (ticket.ticketId === ticketId.value && unread.value > 0);
  return ticketsOf(session).filter((ticket) => ticket.unread && !isCounted(ticket));
}

/** Returns true if the only unread answers are in other tickets than the current one. @param {Session} [session] */
export function hasOtherNews(session) {
  if (!session || session.conversation.unread.value > 0) return false;
  const unread = unreadTickets(session);
  return unread.length > 0 && unread.every((ticket) => ticket.ticketId !== session.conversation.ticketId.value);
}

/** @param {{session: Session, onOpen: () => void}} props */
export function History({ session, onOpen }) {
  useEffect(() => {
    void refreshTickets(session);
    const timer = setInterval(() => document.hidden || refreshTickets(session), LIST_REFRESH_MS);
    return () => clearInterval(timer);
  }, [session]);
  const [parts, rows] = [historyParts.value, ticketsOf(session)];
  return parts && rows.length > 0 && html`<${parts.List} session=${session} rows=${rows} onOpen=${onOpen} />`;
}

// The launcher's badge needs the list while the panel is closed.
effect(() => {
  const session = current.value;
  if (!session) return undefined;
  untracked(() => void refreshTickets(session));
  const refresh = () => document.hidden || ticketsOf(session).length === 0 || refreshTickets(session);
  const timer = setInterval(() => {
    if (ticketsOf(session).some(({ status }) => status !== "TICKET_STATUS_RESOLVED")) void refresh();
  }, BADGE_REFRESH_MS);
  document.addEventListener("visibilitychange", refresh);
  return () => {
    clearInterval(timer);
    document.removeEventListener("visibilitychange", refresh);
  };
});

effect(() => {
  const session = current.value;
  const hasTicket =
    session && (session.conversation.id.value || session.conversation.ticketId.value || ticketsOf(session)[0]);
  if (!hasTicket || historyParts.peek()) return;
  void loadRichText();
  import("../history/index.js").then(
    (parts) => (historyParts.value = parts),
    () => {},
  );
});
