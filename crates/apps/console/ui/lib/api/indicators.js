// Typing indicators and read receipts. The server drops one that follows another within 100 ms.

import { sleep } from "./connection.js";

const PAUSE_MS = 120;

/** @typedef {{conversationId: string, typing: boolean, readSequence: number}} Indicator */

/**
 * Returns a function that sends indicators one at a time, and merges those that wait. A failed one is not repeated.
 * @param {(indicator: Indicator) => Promise<unknown>} send
 */
export function indicatorSender(send) {
  /** @type {Map<string, Indicator>} */
  const waiting = new Map();
  let isSending = false;
  return async (/** @type {string} */ conversationId, /** @type {boolean} */ typing, readSequence = 0) => {
    const earlier = waiting.get(conversationId);
    // A read receipt does not mean that the typing has stopped.
    typing ||= readSequence > 0 && !!earlier?.typing;
    waiting.set(conversationId, {
      conversationId,
      typing,
      readSequence: Math.max(readSequence, earlier?.readSequence ?? 0),
    });
    if (isSending) return;
    isSending = true;
    for (const [id, indicator] of waiting) {
      waiting.delete(id);
      await send(indicator).catch(() => {});
      await sleep(PAUSE_MS);
    }
    isSending = false;
  };
}
