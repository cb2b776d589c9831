// Loads a view's tickets once, and then applies the changes that are pushed.

import { listView, onReset, onTicketUpdates, started } from "../../app/changes.js";
import { Refresher } from "../../app/refresher.js";
import { tokenAfter } from "../../components/states.js";
import { ApiError } from "../../lib/api/connect.js";
import { ignoreMissingCells } from "../../lib/api/pages.js";
import { connection, sleep } from "../../lib/api/connection.js";
import { signal, useLayoutEffect, useMemo } from "../../lib/preact.js";
import { isMissing } from "../ticket/data.js";
import { applyUpdates, comparing, conditionsOf } from "./model.js";

/** @typedef {import("./model.js").Listing} Listing */
/** @typedef {import("./model.js").Selection} Selection */

export const PAGE_SIZE = 50;
export const PAGE_SIZE_MAX = 100;
/** With a selective filter, a page can be empty. This many are read for each page that is shown. */
const REQUESTS_PER_PAGE_MAX = 10;
const TYPING_MS = 200;

/** @param {Selection} selection @returns {Promise<Listing>} */
async function load({ viewId, filter, order, isSearch, limit }) {
  const base = { query: filter.query, conditions: conditionsOf(filter) };
  // The order by deadline omits the tickets that have none, so those follow.
  const byOrder = { due: [{ byDueTime: true }, { oldestFirst: true }], oldest: [{ oldestFirst: true }], newest: [{}] };
  const pageSize = Math.min(limit, PAGE_SIZE_MAX);
  /** @type {Input<tickets.ListTicketsRequest>[]} */
  const requests = (isSearch ? [{}] : byOrder[order]).map((sorting) => ({
    viewId,
    filter: { ...base, ...sorting },
    pageSize,
    order: "TICKET_ORDER_INBOX",
  }));
  // After a failure, `ListTickets` is retried and shows the error.
  const first = await listView(requests[0] ?? {}, { patienceMs: 0 }).catch(() => undefined);
  const firstPages = [first?.page, first?.oldest];
  /** @type {Map<string, tickets.Ticket>} */
  const found = new Map();
  /** @type {Set<string>} */
  const missingCells = new Set();
  /** Returns true if the list has more tickets. @param {Input<tickets.ListTicketsRequest>} request */
  async function read(request) {
    let requestsLeft = (REQUESTS_PER_PAGE_MAX * limit) / PAGE_SIZE;
    let pageToken = "";
    /** @type {tickets.ListTicketsResponse | undefined} */
    let page;
    do {
      page =
        (!pageToken && firstPages.shift()) ||
        (await connection.call("TicketService/ListTickets", { ...request, pageToken }).catch(ignoreMissingCells(page)));
      if (!page) return false;
      for (const ticket of page.tickets) found.set(ticket.ticketId, ticket);
      for (const cell of page.missingCells) missingCells.add(cell);
      // `oldest` omits the tickets that the page by deadline has.
      const count = page === first?.oldest ? found.size : page.tickets.length;
      pageToken = tokenAfter(page, count < pageSize);
    } while (pageToken && found.size < limit && --requestsLeft > 0);
    return !!pageToken;
  }
  let hasMore = false;
  try {
    for (const request of requests) hasMore = (await read(request)) || hasMore;
  } catch (error) {
    if (isSearch || !(error instanceof ApiError) || error.reason !== "NOT_ALLOWED") throw error;
    // The inbox's orders reach only the first 1,000 tickets, and the order by creation has all.
    firstPages.length = 0;
    const byAge = { ...base, oldestFirst: order !== "newest" };
    hasMore = await read({ viewId, filter: byAge, pageSize, order: "TICKET_ORDER_CREATED" });
  }
  const tickets = isSearch ? [...found.values()] : [...found.values()].sort(comparing(order));
  return {
    tickets: tickets.slice(0, limit),
    hasMore: hasMore || tickets.length > limit,
    missingCells: [...missingCells],
  };
}

/** @param {Omit<Selection, "limit">} wanted */
function follow(wanted) {
  const selection = { ...wanted, limit: PAGE_SIZE };
  const state = signal(/** @type {{data?: Listing, error?: ApiError}} */ ({}));
  /** The changes that arrive during a read, which may not have them. @type {Map<string, tickets.TicketUpdate> | undefined} */
  let meanwhile;
  const refresher = new Refresher(async () => {
    meanwhile = new Map();
    try {
      const listing = await load(selection);
      state.value = { data: applyUpdates(listing, [...meanwhile.values()], selection) };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      state.value = { data: state.peek().data, error };
      if (!isMissing(error)) throw error;
    } finally {
      meanwhile = undefined;
    }
  });
  /** @param {tickets.TicketUpdate[]} updates */
  function apply(updates) {
    for (const update of updates) meanwhile?.set(update.ticketId, update);
    const { data: before, error } = state.peek();
    if (!before) return;
    const data = applyUpdates(before, updates, selection);
    state.value = { data, error };
    const { length } = data.tickets;
    if (data.hasMore && length < before.tickets.length && length < selection.limit / 2) refresher.refresh();
  }
  return { selection, state, refresher, apply };
}

/** @param {Omit<Selection, "limit">} wanted @param {unknown} version Loads again when it changes, such as a saved view's revision. */
export function useListing(wanted, version) {
  const list = useMemo(() => follow(wanted), [JSON.stringify([wanted, version])]);
  const reload = () => list.refresher.refresh();
  useLayoutEffect(() => {
    // A search keeps its results even after they have left the view.
    const stopUpdates = onTicketUpdates({ viewIds: [wanted.isSearch ? "all" : wanted.viewId] }, list.apply);
    const stopResets = onReset(reload);
    const { query, queue, tag } = wanted.filter;
    void Promise.all([started, sleep(query || queue || tag ? TYPING_MS : 0)]).then(reload);
    return () => {
      stopUpdates();
      stopResets();
      list.refresher.stop();
    };
  }, [list]);
  function showMore() {
    list.selection.limit += PAGE_SIZE;
    reload();
  }
  const { data, error } = list.state.value;
  return { data, error, reload, showMore };
}
