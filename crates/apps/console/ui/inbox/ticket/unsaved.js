// Shows a change of a ticket's assignee, priority, tags or snooze before the cluster has confirmed it.
//
// Invariant: only those values are shown in advance. The revision and the timeline stay as they were loaded, so a reply
// never claims to have seen more than the user has.

import { userName } from "../../lib/names.js";
import { signal } from "../../lib/preact.js";

/** How long a confirmed change is kept for the screens to load it. */
const CONFIRMED_MS = 30_000;

/** `revision` is set once the change is confirmed. @typedef {{ticketId: string, changes: Input<tickets.TicketChanges>, revision?: Int64}} Change */

const shown = signal(/** @type {Change[]} */ ([]));

/** Returns true if a change is shown that the cluster has not confirmed. */
export const hasUnsaved = () => shown.peek().some(({ revision }) => revision === undefined);

/**
 * Shows a change until the ticket that `saving` returns has been loaded, or until `saving` fails.
 * @param {string} ticketId @param {Input<tickets.TicketChanges>} changes @param {Promise<tickets.Ticket | undefined>} saving
 */
export function showInAdvance(ticketId, changes, saving) {
  /** @type {Change} */
  const change = { ticketId, changes };
  const remove = () => (shown.value = shown.peek().filter((other) => other !== change));
  shown.value = [...shown.peek(), change];
  saving.then((saved) => {
    if (!saved) return remove();
    change.revision = saved.revision;
    // A ticket stays open if its customer has just written.
    change.changes = { ...changes, status: changes.status === saved.status ? changes.status : undefined };
    shown.value = [...shown.peek()];
    return setTimeout(remove, CONFIRMED_MS);
  }, remove);
}

/** @param {tickets.Ticket} ticket @param {Input<tickets.TicketChanges>} changes @returns {tickets.Ticket} */
function applied(ticket, { assignee, priority, addTags = [], removeTags = [], status, snoozedUntilWallMs }) {
  const tags = [...new Set([...ticket.tags, ...addTags])].filter((tag) => !removeTags.includes(tag));
  const until = /** @type {Int64} */ (String(snoozedUntilWallMs));
  return {
    ...ticket,
    tags: tags.sort(),
    priority: priority ?? ticket.priority,
    ...(assignee !== undefined && { assignee, assigneeName: userName(assignee) }),
    ...(status === "TICKET_STATUS_SNOOZED" && { status, snoozedUntilWallMs: until }),
  };
}

/** Returns a ticket with the user's changes that it does not have yet. @param {tickets.Ticket} ticket */
export function withUnsaved(ticket) {
  const isMissing = (/** @type {Change} */ { ticketId, revision }) =>
    ticketId === ticket.ticketId && Number(revision ?? Infinity) > Number(ticket.revision);
  return shown.value.filter(isMissing).reduce((result, { changes }) => applied(result, changes), ticket);
}
