// Which tickets a list has, in which order, and how its rows hold still.

/** @typedef {import("../agent/work.js").Work} Work */
/** @typedef {"due" | "newest" | "oldest"} Order */
/** What the user has narrowed a view to. An empty value matches every ticket. @typedef {{query: string, channel: string, priority: string, queue: string, tag: string}} Filter */
/** @typedef {{viewId: string, filter: Filter, order: Order, isSearch: boolean, limit: number}} Selection */
/** @typedef {{tickets: tickets.Ticket[], hasMore: boolean, missingCells: string[]}} Listing */
/**
 * A ticket, the agent's own conversation, or both. A row that `isGone` stays only because the list is in use.
 * @typedef {{id: string, group: Group, ticket?: tickets.Ticket, work?: Work, isGone?: boolean}} Row
 */

/** The groups of the list, in order. */
export const GROUPS = /** @type {const} */ (["live", "wrapUp", "onHold", "removed", "others"]);

/** @typedef {(typeof GROUPS)[number]} Group */

/** @param {Filter} filter @returns {Input<tickets.TicketConditions>} */
export function conditionsOf({ channel, priority, queue, tag }) {
  return {
    ...(channel && { channels: [/** @type {tickets.TicketChannel} */ (channel)] }),
    ...(priority && { priorities: [/** @type {api.Priority} */ (priority)] }),
    ...(queue && { queues: [queue] }),
    ...(tag && { tags: [tag] }),
  };
}

/** @param {tickets.Ticket} ticket @param {Filter} filter */
function matches(ticket, { channel, priority, queue, tag }) {
  const hasValues = [
    [channel, ticket.channel],
    [priority, ticket.priority],
    [queue, ticket.queue],
  ].every(([wanted, value]) => !wanted || wanted === value);
  return hasValues && (!tag || ticket.tags.includes(tag));
}

/** Returns the comparison for an order. Live chats come first, and tickets without a deadline last. @param {Order} order */
export function comparing(order) {
  const due = (/** @type {tickets.Ticket} */ { sla }) => Number(sla?.dueWallMs ?? 0) || Number.MAX_SAFE_INTEGER;
  return (/** @type {tickets.Ticket} */ a, /** @type {tickets.Ticket} */ b) =>
    Number(b.live) - Number(a.live) ||
    (order === "due" ? due(a) - due(b) : 0) ||
    (order === "newest"
      ? Number(b.updatedWallMs) - Number(a.updatedWallMs)
      : Number(a.createdWallMs) - Number(b.createdWallMs));
}

/**
 * Applies pushed changes to a listing. A search only updates its results, because only the server knows what matches.
 * @param {Listing} listing @param {tickets.TicketUpdate[]} updates @param {Selection} selection @returns {Listing}
 */
export function applyUpdates(listing, updates, { viewId, filter, order, isSearch, limit }) {
  const compare = comparing(order);
  const byId = new Map(listing.tickets.map((ticket) => [ticket.ticketId, ticket]));
  const last = listing.tickets.at(-1);
  for (const { ticketId, ticket, viewIds } of updates) {
    const known = byId.get(ticketId);
    if (known && ticket && ticket.lastSequence < known.lastSequence) continue;
    // Tickets that were not loaded may belong before one that sorts after the last row.
    const isLoaded = known || !listing.hasMore || (ticket && last && compare(ticket, last) < 0);
    const belongs = isSearch ? known : viewIds.includes(viewId) && isLoaded;
    if (ticket && belongs && matches(ticket, filter)) byId.set(ticketId, ticket);
    else byId.delete(ticketId);
  }
  const tickets = isSearch ? [...byId.values()] : [...byId.values()].sort(compare);
  return { ...listing, tickets: tickets.slice(0, limit), hasMore: listing.hasMore || tickets.length > limit };
}

/**
 * Keeps every row that is shown in its place and its group, and adds new ones at the end.
 * @param {Row[]} shown @param {Row[]} current @returns {Row[]}
 */
export function holdStill(shown, current) {
  const remaining = new Set(current);
  const kept = shown.flatMap((old) => {
    const row =
      [...remaining].find(({ id }) => id === old.id) ??
      [...remaining].find(({ ticket }) => ticket && ticket.ticketId === old.ticket?.ticketId);
    if (!row) return old.ticket ? [{ ...old, work: undefined, isGone: true }] : [];
    remaining.delete(row);
    return [{ ...row, group: old.group }];
  });
  return [...kept, ...remaining];
}
