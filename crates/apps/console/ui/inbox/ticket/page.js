// Keeps one ticket and its timeline current.

import { connection } from "../../lib/api/connection.js";
import { useMemo } from "../../lib/preact.js";
import { findWork } from "../agent/store.js";
import { isOpen } from "../agent/work.js";
import { isConversationId } from "../paths.js";
import { useReads } from "../thread/reads.js";
import { inOrderOfTime } from "../timeline/rows.js";
import { isMissing, useLiveQuery } from "./data.js";

/** The ticket and its entries are read together, so `ticket.conversationSequence` fits the entries. */
/** @typedef {tickets.GetTicketResponse & {ticket: tickets.Ticket}} Page */

/**
 * What is open: a ticket, the agent's own conversation in it, or both. `id` is the ID of either.
 * `watched` is a conversation of someone else, or of no one yet.
 * @typedef {{id: string, page?: Page, ticket?: tickets.Ticket, work?: import("../agent/work.js").Work,
 *   watched?: import("../conversation/watch.js").Watched}} Item
 */

/** @param {string} id The ID of a ticket or of a conversation. */
export function ticketRequest(id) {
  return isConversationId(id) ? { conversationId: id, hasStream: isOpen(findWork(id)) } : { ticketId: id };
}

/** Returns the entry with the lowest sequence number. After a merge, that may not be the oldest. @param {tickets.GetTicketResponse} [page] */
const firstStored = (page) => page?.entries.toSorted((one, other) => one.sequence - other.sequence)[0];

/**
 * Adds earlier pages until they reach the entry `oldest`. They never end among the copies of a merge, which newer messages can precede.
 * @param {tickets.GetTicketResponse} newest @param {number} oldest
 */
export async function withEarlier(newest, oldest) {
  const ticketId = newest.ticket?.ticketId;
  const lacksEarlier = (/** @type {tickets.TicketEntry | undefined} */ first) =>
    first && (first.sequence > oldest || first.copiedFrom);
  let page = newest;
  while (page.nextPageToken && lacksEarlier(firstStored(page))) {
    const earlier = await connection.call("TicketService/GetTicket", { ticketId, pageToken: page.nextPageToken });
    const entries = inOrderOfTime([...earlier.entries, ...page.entries]);
    page = { ...page, entries, nextPageToken: earlier.nextPageToken };
  }
  return /** @type {Page} */ (page);
}

/** Follows a ticket, which for a conversation may not exist yet. @param {string} id The ID of the ticket or of a conversation. */
export function useTicketPage(id) {
  const range = useMemo(() => ({ oldest: Infinity }), [id]);
  const { read, latest } = useReads();
  async function load() {
    const newest = await read("TicketService/GetTicket", ticketRequest(id));
    // A new entry must not push one that the user may be reading out of the page.
    range.oldest = Math.min(range.oldest, firstStored(newest)?.sequence ?? Infinity);
    return withEarlier(newest, range.oldest);
  }
  const query = useLiveQuery(
    load,
    [id],
    { ids: [id] },
    ({ ticketId, ticket }, page) =>
      [id, page?.ticket.ticketId].some((own) => own === ticketId || (own && own === ticket?.parentId)) ||
      ticket?.conversationId === id ||
      ticket?.conversationIds.includes(id),
  );
  function showEarlier() {
    range.oldest = (firstStored(query.data)?.sequence ?? 1) - 1;
    query.reload();
  }
  const kept = /** @type {Page | undefined} */ (latest("TicketService/GetTicket", ticketRequest(id)));
  return {
    ...query,
    data: query.data ?? (isMissing(query.error) ? undefined : kept),
    isCurrent: !!query.data,
    showEarlier,
  };
}
