// The user's mentions, and the consultations that they are invited to.

import { connection, newId, sleep } from "../lib/connection.js";
import { computed, signal } from "../lib/preact.js";
import { alertInbox } from "./alerts.js";

const POLL_MS = 4_000;

export const inbox = signal(/** @type {desk.InboxItem[]} */ ([]));
/** The cells that the last poll did not reach, or why it failed. */
export const inboxProblem = signal(
  /** @type {{cells: string[], error?: import("../lib/connect.js").ApiError}} */ ({ cells: [] }),
);
/** The number of open consultations and unread mentions. */
export const inboxCount = computed(() => inbox.value.filter(needsAttention).length);

/** The keys of the items that have been announced. Undefined before the first poll. @type {Set<string> | undefined} */
let announced;

/** @param {desk.InboxItem} item */
export const itemKey = (item) => `${item.kind} ${item.conversationId} ${item.wallMs}`;

/** @param {desk.InboxItem} item */
export function needsAttention(item) {
  return item.kind === "INBOX_KIND_CONSULTATION" || !item.read;
}

export async function refreshInbox() {
  await connection.call("DeskService/ListInbox", {}).then(
    ({ items, missingCells }) => {
      for (const item of items)
        if (announced && needsAttention(item) && !announced.has(itemKey(item))) alertInbox(item);
      announced = new Set([...(announced ?? []), ...items.map(itemKey)]);
      if (JSON.stringify(items) !== JSON.stringify(inbox.value)) inbox.value = items;
      inboxProblem.value = { cells: missingCells };
    },
    (error) => (inboxProblem.value = { cells: [], error }),
  );
}

export async function pollInbox() {
  for (;;) {
    await refreshInbox();
    await sleep(POLL_MS);
  }
}

/** @param {string} conversationId */
export function markMentionRead(conversationId) {
  connection.call("DeskService/MarkMentionRead", { requestId: newId(), conversationId }).then(refreshInbox, () => {});
}
