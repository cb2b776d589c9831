// Decides whether a change to a ticket would overwrite something that its author has not seen.

const VALUES = /** @type {const} */ ([
  "subject",
  "priority",
  "type",
  "assignee",
  "customerLevel",
  "problemId",
  "queue",
]);

/**
 * Returns true if a value in `changes` has changed between `seen` and `current`, or if they put the ticket aside although
 * the customer has written since.
 * @param {tickets.Ticket} seen @param {tickets.Ticket} current @param {tickets.TicketEntry[]} entries The newest entries.
 * @param {Input<tickets.TicketChanges>} changes @param {number} [streamSequence] The last item that was seen on the conversation's stream.
 */
export function isContested(seen, current, entries, changes, streamSequence = 0) {
  /** @param {unknown} before @param {unknown} now @param {unknown} wanted */
  const differs = (before, now, wanted) => wanted !== undefined && now !== before && now !== wanted;
  if (VALUES.some((name) => differs(seen[name], current[name], changes[name]))) return true;
  const fields = Object.entries(changes.fields ?? {});
  if (fields.some(([key, value]) => differs(seen.fields[key] ?? "", current.fields[key] ?? "", value))) return true;
  if (!changes.status || changes.status === "TICKET_STATUS_OPEN") return false;
  /** @param {tickets.TicketEntry} entry */
  const wasOnStream = ({ conversationId, conversationSequence }) =>
    streamSequence > 0 && conversationId === current.conversationId && Number(conversationSequence) <= streamSequence;
  const isStale = entries.some(
    (entry) =>
      entry.sequence > seen.lastSequence &&
      entry.kind === "ENTRY_KIND_COMMENT" &&
      entry.actorKind === "ACTOR_KIND_CUSTOMER" &&
      !wasOnStream(entry),
  );
  return isStale || (current.status !== "TICKET_STATUS_OPEN" && differs(seen.status, current.status, changes.status));
}
