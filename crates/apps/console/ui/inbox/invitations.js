// The conversations in which a colleague has mentioned the user, or consults them.

import { connection, newId } from "../lib/api/connection.js";
import { computed, signal } from "../lib/preact.js";
import { alertColleague } from "./alerts.js";

export const invitations = signal(/** @type {desk.InboxItem[]} */ ([]));
/** The cells that the last read did not reach, or why it failed. */
export const invitationProblem = signal(
  /** @type {{cells: string[], error?: import("../lib/api/connect.js").ApiError}} */ ({ cells: [] }),
);
/** The number of open consultations and unread mentions. */
export const invitationCount = computed(() => invitations.value.filter(needsAttention).length);

/** The keys of the items that have been announced. Undefined before the first read. @type {Set<string> | undefined} */
let announced;

/** @param {desk.InboxItem} item */
export const invitationKey = (item) => `${item.kind} ${item.conversationId} ${item.wallMs}`;

/** @param {desk.InboxItem} item */
export const isConsultation = ({ kind }) => kind === "INBOX_KIND_CONSULTATION";

/** @param {desk.InboxItem} item */
export function needsAttention(item) {
  return isConsultation(item) || !item.read;
}

/** @throws {import("../lib/api/connect.js").ApiError} */
export async function loadInvitations() {
  const { items, missingCells } = await connection.call("DeskService/ListInbox", {}).catch((error) => {
    invitationProblem.value = { cells: [], error };
    throw error;
  });
  for (const item of items) {
    if (!announced || !needsAttention(item) || announced.has(invitationKey(item))) continue;
    const name = item.fromDisplayName || item.fromUser;
    alertColleague(isConsultation(item) ? "consultedBy" : "mentionedBy", name, item.text, item.conversationId);
  }
  announced = new Set([...(announced ?? []), ...items.map(invitationKey)]);
  if (JSON.stringify(items) !== JSON.stringify(invitations.value)) invitations.value = items;
  invitationProblem.value = { cells: missingCells };
}

/** Shows the user's own change without waiting for the stream. The list shows a failure. */
export function refreshInvitations() {
  return loadInvitations().catch(() => {});
}

/** @param {string} conversationId */
export function markMentionRead(conversationId) {
  connection
    .call("DeskService/MarkMentionRead", { requestId: newId(), conversationId })
    .then(refreshInvitations, () => {});
}
