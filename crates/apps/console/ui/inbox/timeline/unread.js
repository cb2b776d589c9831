// Which rows of a timeline the user must read: the customer's messages, and the replies of colleagues.

import { isRoutineMail } from "./rows.js";

/** @typedef {import("./rows.js").Row} Row */
/** The last entry of a timeline, and the last item of a conversation. @typedef {{entry: number, conversationId?: string, item: number}} Position */
/** @typedef {{name: string, agent: string}} User */

/** @param {Row} row */
function isReply({ entry, message }) {
  if (!message || message.isNote || entry?.delivery?.state === "REPLY_STATE_CANCELED") return false;
  return ["KIND_AGENT", "KIND_SUPERVISOR", "KIND_BOT"].includes(message.kind) && (entry?.public ?? true);
}

/** @param {Row} row @param {User} user */
function needsReading(row, user) {
  const { entry, message } = row;
  if (message?.kind === "KIND_CUSTOMER") return !isRoutineMail(row);
  if (!isReply(row) || message?.kind === "KIND_BOT" || entry?.copiedFrom) return false;
  if (entry) return entry.actor !== user.name;
  return message?.author?.name !== (message?.kind === "KIND_AGENT" ? user.agent : user.name);
}

/** @param {Position | null} position @param {Row} row */
function covers(position, { entry, message }) {
  if (!position) return false;
  const item = message?.conversationId === position.conversationId ? (message?.conversationSequence ?? 0) : 0;
  return (!!entry && entry.sequence <= position.entry) || (item > 0 && item <= position.item);
}

/**
 * Returns the rows to read beyond the position up to which the user has seen everything. A reply from before `sinceMs` has dealt
 * with what precedes it.
 * @param {Row[]} rows @param {User} user @param {Position | null} seen @param {number} sinceMs
 */
export function unreadRows(rows, user, seen, sinceMs) {
  const answeredAt = rows.findLastIndex(
    (row) => isReply(row) && !row.entry?.copiedFrom && Number(row.wallMs) < sinceMs,
  );
  // A merge can bring an older message after that reply.
  const answered = rows[answeredAt]?.entry?.sequence ?? Infinity;
  const isOpen = (/** @type {Row} */ { entry }, /** @type {number} */ at) =>
    at > answeredAt || (entry?.sequence ?? 0) > answered;
  return rows.filter((row, at) => isOpen(row, at) && needsReading(row, user) && !covers(seen, row));
}

/** Returns the position that also covers a row. @param {Position | null} position @param {Row} row @returns {Position} */
export function advance(position, { entry, message }) {
  const before = position ?? { entry: 0, item: 0 };
  const { conversationId, conversationSequence: item = 0 } = message ?? {};
  // An entry is covered by its own number, and a merge can have brought it from any conversation.
  return entry ? { ...before, entry: Math.max(before.entry, entry.sequence) } : { ...before, conversationId, item };
}
