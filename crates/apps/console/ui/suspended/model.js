// Reads, releases and deletes suspended messages.

import { readAllRows } from "../components/export.js";
import { tokenAfter } from "../components/states.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";

/** @typedef {{messages: channels.SuspendedMessage[], hasMore: boolean, missingCells: string[]}} Listing */

/** The most messages of one page. */
export const PAGE_SIZE = 100;
/** Control and formatting characters, apart from line breaks and tabs. */
const INVISIBLE = /(?![\r\n\t])[\p{Cc}\p{Cf}]/gu;

/** Decodes the data, and spells out the characters that could hide or reorder a part of it. @param {Uint8Array} bytes */
export function visibleText(bytes) {
  return new TextDecoder()
    .decode(bytes)
    .replace(INVISIBLE, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
}

/**
 * Reads pages until there are `wanted` messages, newest first. A page can be short or empty.
 * @param {{account?: string, automatic?: boolean}} filter @param {number} wanted
 * @returns {Promise<Listing>}
 */
export async function listMessages(filter, wanted) {
  let count = 0;
  let hasMore = false;
  const { rows: messages, missingCells = [] } = await readAllRows(
    async (pageToken) => {
      const page = await connection.call("ChannelService/ListSuspendedMessages", { ...filter, pageToken });
      const token = tokenAfter(page, page.messages.length < PAGE_SIZE);
      count += page.messages.length;
      hasMore = !!token && count >= wanted;
      return { ...page, nextPageToken: hasMore ? "" : token };
    },
    (page) => page.messages,
  );
  return { messages, hasMore, missingCells };
}

/**
 * Reads the whole list, and returns the messages that have the same sender or cause as `example`.
 * @param {{account?: string, automatic?: boolean}} filter
 * @param {channels.SuspendedMessage} example @param {"sender" | "cause"} property
 */
export async function listSimilar(filter, example, property) {
  const { messages } = await listMessages(filter, Infinity);
  return messages.filter((message) => message[property] === example[property]);
}

/**
 * Releases or deletes messages, oldest first, so that a customer's messages keep their order. One refusal does not stop
 * the others. Returns the IDs that are no longer suspended, and the last error.
 * @param {"release" | "allow" | "delete"} decision @param {channels.SuspendedMessage[]} messages
 * @param {AbortSignal} [signal] Stops before the next message.
 */
export async function decide(decision, messages, signal) {
  const done = /** @type {string[]} */ ([]);
  /** @type {ApiError | undefined} */
  let error;
  for (const { id } of messages.toSorted(
    (first, second) => Number(first.receivedWallMs) - Number(second.receivedWallMs),
  )) {
    if (signal?.aborted) break;
    const request = { requestId: newId(), id };
    try {
      if (decision === "delete") await connection.call("ChannelService/DeleteSuspendedMessage", request);
      else
        await connection.call("ChannelService/ReleaseSuspendedMessage", {
          ...request,
          alwaysAllow: decision === "allow",
        });
      done.push(id);
    } catch (thrown) {
      if (!(thrown instanceof ApiError)) throw thrown;
      error = thrown;
      // The call has already tried every site.
      if (thrown.reason === "NETWORK") break;
    }
  }
  return { done, error };
}

/**
 * Returns the ID of the message to show once some are gone: the same one, or else its nearest neighbor, or else none.
 * @param {{id: string}[]} messages @param {string} openId @param {string[]} gone
 */
export function nextOpenId(messages, openId, gone) {
  if (!gone.includes(openId)) return openId;
  const at = messages.findIndex(({ id }) => id === openId);
  const remains = (/** @type {{id: string}} */ { id }) => !gone.includes(id);
  return (messages.slice(at + 1).find(remains) ?? messages.findLast(remains))?.id ?? "";
}
