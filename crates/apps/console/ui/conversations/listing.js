// Loads the conversations that match the filters in the address.

import { connection } from "../lib/connection.js";
import { LIMITS } from "../lib/server.js";

/** @typedef {"waiting" | "active" | "ended"} View */
/** `from` and `to` are inclusive dates in the browser's time zone. @typedef {Record<(typeof FILTERS.ended)[number], string> & {view: View}} Filters */
/** @typedef {{conversations: api.ConversationSummary[], nextPageToken: string, missingCells: string[]}} Page */
/** @typedef {{conversations: api.ConversationSummary[], hasMore: boolean, missingCells: string[]}} Listing */

/** The filters that each view supports. */
export const FILTERS = /** @type {const} */ ({
  waiting: ["queue", "agent"],
  active: ["queue", "agent"],
  ended: ["queue", "agent", "customer", "account", "from", "to"],
});
/** @type {Record<View, api.ConversationState[]>} */
const STATES = {
  waiting: ["CONVERSATION_STATE_QUEUED", "CONVERSATION_STATE_OFFERED"],
  active: [
    "CONVERSATION_STATE_BOT",
    "CONVERSATION_STATE_ACTIVE",
    "CONVERSATION_STATE_ON_HOLD",
    "CONVERSATION_STATE_WRAP_UP",
  ],
  ended: ["CONVERSATION_STATE_CLOSED", "CONVERSATION_STATE_ABANDONED"],
};
/** How many rows the list shows at first, and adds each time that the user asks for more. */
export const STEP = 50;
/** Pages can be empty, so a rare filter could otherwise read the whole archive. */
const PAGES_PER_STEP = 4;
const PAGE_SIZE_MAX = LIMITS["requests.ARCHIVE_PAGE_MAX"];

/** Reads the filters from a query string. A link to an agent starts with their active conversations. @param {URLSearchParams} query */
export function readFilters(query) {
  const named = query.get("view") ?? "";
  const view = /** @type {View} */ (Object.hasOwn(STATES, named) ? named : query.has("agent") ? "active" : "waiting");
  const supported = /** @type {readonly string[]} */ (FILTERS[view]);
  const values = FILTERS.ended.map((name) => [name, supported.includes(name) ? (query.get(name) ?? "") : ""]);
  return /** @type {Filters} */ ({ ...Object.fromEntries(values), view });
}

/** Returns the start of a date plus some days, or 0 if there is no valid date. @param {string} date */
function midnight(date, days = 0) {
  const start = new Date(`${date}T00:00`);
  return Math.max(0, start.setDate(start.getDate() + days)) || 0;
}

/** Returns the paged lists whose union is the view. @param {Filters} filters @param {number} pageSize @param {AbortSignal} signal */
function sources({ view, queue, agent, customer, account, from, to }, pageSize, signal) {
  if (view !== "ended" || (queue && !(agent || customer || from || to))) {
    return STATES[view].map(
      (state) => (/** @type {string} */ pageToken) =>
        connection.call(
          "SupervisorService/ListConversations",
          { state, queue, agent, pageSize, pageToken },
          { signal },
        ),
    );
  }
  // The archive has no index by queue, and searches by customer or by agent, but not by both.
  const request = {
    ...(customer ? { customer, account } : { agent }),
    fromMs: midnight(from),
    toMs: midnight(to, 1),
    pageSize,
  };
  const matches = (/** @type {api.ConversationSummary} */ found) =>
    (!queue || found.queue === queue) && (!customer || !agent || found.agent === agent);
  return [
    async (/** @type {string} */ pageToken) => {
      const page = await connection.call("SupervisorService/SearchArchive", { ...request, pageToken }, { signal });
      return { ...page, conversations: page.conversations.filter(matches) };
    },
  ];
}

/** Joins pages until there are `limit` conversations. @param {(pageToken: string) => Promise<Page>} source @param {number} limit */
async function readPages(source, limit) {
  const all = await source("");
  for (
    let pages = 1;
    all.nextPageToken && all.conversations.length < limit && pages < (limit / STEP) * PAGES_PER_STEP;
    pages++
  ) {
    const page = await source(all.nextPageToken);
    all.conversations.push(...page.conversations);
    all.missingCells.push(...page.missingCells);
    all.nextPageToken = page.nextPageToken;
  }
  return all;
}

/**
 * Returns the first `limit` conversations: open ones oldest first, and ended ones newest first.
 * @param {Filters} filters @param {number} limit @param {AbortSignal} signal @returns {Promise<Listing>}
 */
export async function loadListing(filters, limit, signal) {
  const lists = await Promise.all(
    sources(filters, Math.min(limit, PAGE_SIZE_MAX), signal).map((source) => readPages(source, limit)),
  );
  // A conversation that changes its state between two calls is in both lists.
  const byId = new Map(
    lists.flatMap(({ conversations }) => conversations).map((found) => [found.conversationId, found]),
  );
  const rank = (/** @type {api.ConversationSummary} */ found) =>
    filters.view === "ended" ? -Number(found.endedWallMs) : Number(found.openedWallMs);
  return {
    conversations: [...byId.values()].sort((a, b) => rank(a) - rank(b)).slice(0, limit),
    hasMore: byId.size > limit || lists.some(({ nextPageToken }) => nextPageToken),
    missingCells: [...new Set(lists.flatMap(({ missingCells }) => missingCells))],
  };
}

/**
 * Updates the rows without moving any: those that left the view stay, and new ones go to the end.
 * @template {{conversationId: string}} Row @param {Row[]} shown @param {Row[]} latest
 */
export function holdStill(shown, latest) {
  return [...new Map([...shown, ...latest].map((row) => [row.conversationId, row])).values()];
}
