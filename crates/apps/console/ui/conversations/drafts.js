// Unsent whispers and barge messages, which survive a reload and are shared between tabs.
//
// A draft keeps its request ID until its text changes, so sending it again after an unknown outcome cannot double it.

import { newId } from "../lib/connection.js";
import { storedSignal } from "../lib/storage.js";

/** @typedef {{text: string, requestId: string, savedMs: number}} Draft */

const RETENTION_MS = 7 * 24 * 3_600_000;
const drafts = storedSignal("observed-drafts", /** @type {Record<string, Draft>} */ ({}));

/** @param {string} key @returns {Draft} */
export function readDraft(key) {
  return drafts.value[key] ?? { text: "", requestId: "", savedMs: 0 };
}

/** @param {string} key @param {string} text */
export function writeDraft(key, text) {
  const entries = Object.entries({ ...drafts.peek(), [key]: { text, requestId: newId(), savedMs: Date.now() } });
  drafts.value = Object.fromEntries(
    entries.filter(([, draft]) => draft.text && draft.savedMs > Date.now() - RETENTION_MS),
  );
}

/** Removes a sent text from its draft, and keeps what the user typed in the meantime. @param {string} key @param {string} sent */
export function removeSent(key, sent) {
  const { text } = readDraft(key);
  if (text.startsWith(sent)) writeDraft(key, text.slice(sent.length));
}
