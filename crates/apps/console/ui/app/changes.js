// The stream of changes, which replaces polling on every screen.
//
// Without TLS, a browser opens at most six connections to a host, so a user's tabs share one stream. The tab that was
// used last holds it, and passes its responses on to the others. They tell it what they show.
//
// Invariant: every new stream starts with a reset, so a change between two streams is not missed. A page's first reads
// wait for the first reset, instead of being repeated after it.

import { ApiError, toApiError, unary } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { batch, effect, signal, untracked } from "../lib/preact.js";
import { storedSignal } from "../lib/storage.js";
import { mergeFocus, reportedFocus } from "./focus.js";
import { PresenceReporter } from "./presence.js";
import { Refresher } from "./refresher.js";
import { me } from "./session.js";

/** @typedef {import("./focus.js").Focus} Focus */

/** A stream responds at least every 15 seconds. After two missing responses, it is replaced. */
const SILENCE_MAX_MS = 35_000;
const PRESENCE_TIMEOUT_MS = 4_000;
/** How long the first reads wait for the stream. */
const START_WAIT_MS = 3_000;

let hasStarted = false;
let resolveStart = () => {};
/** Resolves when the page should read what it shows. Every later change then arrives, or leads to a reset. */
export const started = /** @type {Promise<void>} */ (new Promise((resolve) => (resolveStart = resolve)));

/** The user's views with their counts. Empty until the stream has answered. */
export const views = signal(/** @type {tickets.TicketView[]} */ ([]));
/** The colleagues who have the same ticket open. */
export const viewers = signal(/** @type {tickets.Viewer[]} */ ([]));
/** Since when the customers of the listed live chats wait, by conversation ID. 0 after a reply. */
export const chatWaits = signal(/** @type {tickets.ChatWaits["sinceWallMs"]} */ ({}));
/** The cells whose changes do not arrive at the moment. */
export const missingCells = signal(/** @type {string[]} */ ([]));

/** @type {Set<{topic: tickets.InboxTopic, refresher: Refresher}>} */
const topicListeners = new Set();
/** @type {Set<{focus: Focus, listener: (updates: tickets.TicketUpdate[]) => unknown}>} */
const updateListeners = new Set();
/** What the user's tabs show, by tab ID. @type {Map<string, Focus>} */
const focusByTab = new Map();
/** @type {Set<() => unknown>} */
const resetListeners = new Set();

const tabId = newId();
const presence = new PresenceReporter(sendPresence);
/** The ID of the tab that holds the stream. @type {import("../lib/preact.js").Signal<string> | undefined} */
let holder;
/** Carries the stream's responses to the user's other tabs, and their focus back. @type {BroadcastChannel | undefined} */
let otherTabs;
/** `id` is empty until it has answered. @typedef {{controller: AbortController, url: string, id: string, presence?: tickets.Presence}} Stream */
/** This tab's stream. @type {Stream | undefined} */
let stream;
let watchdog = 0;
/** The ID of a stream that has missed a new focus. It may have skipped changes that are shown. */
let uninformedId = "";
/** The last focus that a stream has confirmed, as JSON. */
let confirmedFocus = "";
/** The last report that a stream has confirmed, as JSON. Empty if the stream may have another. */
let confirmedReport = "";
let reportsInFlight = 0;

/** @template T @param {Set<T>} listeners @param {T} listener @returns {() => void} */
function subscribe(listeners, listener) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/**
 * Calls `listener` once the page has `started`, and whenever the topic may have changed. Calls never overlap, and one that rejects is repeated.
 * Returns a function that unsubscribes.
 * @param {tickets.InboxTopic} topic @param {() => unknown} listener
 */
export function onTopic(topic, listener) {
  const refresher = new Refresher(listener);
  const unsubscribe = subscribe(topicListeners, { topic, refresher });
  void started.then(() => refresher.refresh());
  return () => {
    unsubscribe();
    refresher.stop();
  };
}

/**
 * Calls `listener` with the tickets that have changed: at least those in `focus`, and the user's own. Returns a function
 * that unsubscribes.
 * @param {Focus} focus @param {(updates: tickets.TicketUpdate[]) => unknown} listener
 */
export function onTicketUpdates(focus, listener) {
  const unsubscribe = subscribe(updateListeners, { focus, listener });
  announceFocus();
  return () => {
    unsubscribe();
    announceFocus();
  };
}

/** Keeps `chatWaits` current for these conversations. Returns a function that stops it. @param {string[]} chatIds */
export const followChats = (chatIds) => onTicketUpdates({ chatIds }, () => {});

/** Tells the tab that holds the stream what this one shows. */
function announceFocus() {
  const focus = mergeFocus([{ ids: [presence.ticketId] }, ...[...updateListeners].map((entry) => entry.focus)]);
  otherTabs?.postMessage({ tabId, focus });
  noteFocus(tabId, focus);
}

/** @param {string} tab @param {Focus} focus */
function noteFocus(tab, focus) {
  if (JSON.stringify(focusByTab.get(tab)) === JSON.stringify(focus)) return;
  focusByTab.set(tab, focus);
  presence.repeat();
}

/** Calls `listener` when changes may have been missed. Returns a function that unsubscribes. @param {() => unknown} listener */
export function onReset(listener) {
  return subscribe(resetListeners, listener);
}

/**
 * Tells colleagues which ticket the user has open, or none if `ticketId` is empty. Call it for every keystroke.
 * @param {string} ticketId
 */
export function setPresence(ticketId, typing = false) {
  const isOtherTicket = ticketId !== presence.ticketId;
  // A quick return to a ticket is not reported, so the stream does not repeat its viewers.
  if (isOtherTicket) viewers.value = stream?.presence?.ticketId === ticketId ? stream.presence.viewers : [];
  presence.set(ticketId, typing);
  if (isOtherTicket) announceFocus();
  if (ticketId && (isOtherTicket || typing) && !document.hidden) takeStream();
}

/** Delays the next report of the presence and the focus until `read` has settled. @param {Promise<unknown>} read */
export const delayPresence = (read) => presence.waitFor(read);

/** Returns what this tab's stream needs to be told, if anything. @param {import("./presence.js").Presence} current */
function nextReport(current) {
  if (!stream?.id) return undefined;
  const report = { streamId: stream.id, ...current, focus: reportedFocus([...focusByTab.values()]) };
  // A report that the user is writing lapses unless it is repeated.
  return current.typing || JSON.stringify(report) !== confirmedReport ? report : undefined;
}

/** @param {NonNullable<ReturnType<typeof nextReport>>} report */
function confirm(report) {
  confirmedReport = JSON.stringify(report);
  confirmedFocus = JSON.stringify(report.focus);
  if (uninformedId && stream?.id === uninformedId) openStream();
}

/** Only the node that has the stream knows its ID, so the call does not fail over. @param {import("./presence.js").Presence} current */
async function sendPresence(current) {
  const report = nextReport(current);
  if (!stream || !report) return;
  const options = { token: connection.token, timeoutMs: PRESENCE_TIMEOUT_MS };
  confirmedReport = "";
  reportsInFlight++;
  try {
    await unary(stream.url, "InboxService/SetPresence", report, options);
  } catch (error) {
    // Without this stream, its successor repeats the presence.
    if (!(error instanceof ApiError && error.reason === "NOT_FOUND")) {
      if (JSON.stringify(report.focus) !== confirmedFocus) uninformedId = report.streamId;
      throw toApiError(error);
    }
  } finally {
    reportsInFlight--;
  }
  confirm(report);
}

/**
 * Lists a view. The call also carries the page's new focus, which otherwise follows by itself.
 * @param {Input<tickets.ListTicketsRequest>} list @param {{patienceMs?: number}} [options]
 */
export async function listView(list, options) {
  // Two reports could overtake each other.
  const report = reportsInFlight === 0 ? nextReport(presence.current()) : undefined;
  const listing = connection.call("InboxPageService/ListView", { list, presence: report }, options);
  if (!report) return listing;
  confirmedReport = "";
  reportsInFlight++;
  delayPresence(listing);
  try {
    const response = await listing;
    if (response.presence) confirm(report);
    return response;
  } finally {
    reportsInFlight--;
    presence.repeat();
  }
}

function finishStart() {
  hasStarted = true;
  resolveStart();
}

/** Keeps one listener's bug from stopping the others. @param {() => unknown} call */
function guarded(call) {
  try {
    call();
  } catch (bug) {
    reportError(bug);
  }
}

/** Returns the views with a response's new counts. @param {tickets.TicketView[]} known @param {tickets.WatchInboxResponse} response */
function withCounts(known, { counts, hasMore }) {
  return known.map((view) => {
    const count = counts[view.viewId];
    return count === undefined ? view : { ...view, count, hasMore: hasMore.includes(view.viewId) };
  });
}

/** Applies a response of this tab's stream or of another's. @param {tickets.WatchInboxResponse} response */
function apply(response) {
  restartWatchdog();
  const isReset = response.reset && hasStarted;
  if (response.reset) finishStart();
  if (response.streamId) {
    // Every tab that is still open tells the new stream its focus.
    focusByTab.clear();
    chatWaits.value = {};
    announceFocus();
  }
  batch(() => {
    if (response.views.length > 0) views.value = response.views;
    if (Object.keys(response.counts).length > 0) views.value = withCounts(views.peek(), response);
    if (response.chatWaits) chatWaits.value = response.chatWaits.sinceWallMs;
    if (response.missingCells.join() !== missingCells.peek().join()) missingCells.value = response.missingCells;
    if (isReset) for (const listener of [...resetListeners]) guarded(listener);
    if (response.updates.length > 0)
      for (const { listener } of [...updateListeners]) guarded(() => listener(response.updates));
  });
  for (const { topic, refresher } of topicListeners)
    if (isReset || response.topics.includes(topic)) refresher.refresh();
}

function closeStream() {
  stream?.controller.abort();
  stream = undefined;
  viewers.value = [];
}

function openStream() {
  closeStream();
  restartWatchdog();
  /** @type {Stream} */
  const opened = { controller: new AbortController(), url: "", id: "" };
  stream = opened;
  function request() {
    opened.url = connection.url.peek();
    opened.id = "";
    opened.presence = undefined;
    viewers.value = [];
    return {};
  }
  /** @param {tickets.WatchInboxResponse} response */
  function onResponse(response) {
    if (response.streamId) opened.id = response.streamId;
    opened.presence = response.presence ?? opened.presence;
    if (response.presence?.ticketId === presence.ticketId) viewers.value = response.presence.viewers;
    otherTabs?.postMessage(response);
    apply(response);
  }
  // After a refusal, the watchdog tries again.
  connection.stream("InboxService/WatchInbox", request, onResponse, opened.controller.signal).catch(() => {});
}

/** Makes this tab the one that holds the stream. */
function takeStream() {
  if (holder) holder.value = tabId;
}

/** Replaces a silent stream. If it is another tab's, that tab has crashed or the browser has frozen it. */
function restartWatchdog() {
  clearTimeout(watchdog);
  watchdog = setTimeout(() => (stream ? openStream() : takeStream()), SILENCE_MAX_MS);
}

/** Starts following the signed-in user's changes, for as long as the page is open. */
export function startChanges() {
  if (holder) return;
  const current = storedSignal(`changes.${me().name}`, "");
  holder = current;
  setTimeout(finishStart, START_WAIT_MS);
  otherTabs = new BroadcastChannel(`antiphon.changes.${me().name}`);
  otherTabs.onmessage = ({ data }) => {
    if (data.tabId) noteFocus(data.tabId, data.focus);
    else if (!stream) apply(data);
  };
  announceFocus();
  let isLeaving = false;
  const takeIfVisible = () => document.hidden || takeStream();
  takeIfVisible();
  restartWatchdog();
  effect(() => {
    const id = current.value;
    untracked(() => {
      if (id === tabId) openStream();
      else if (id || isLeaving) closeStream();
      else queueMicrotask(takeStream);
    });
  });
  addEventListener("focus", takeIfVisible);
  document.addEventListener("visibilitychange", takeIfVisible);
  addEventListener("pagehide", () => {
    isLeaving = true;
    if (stream) current.value = "";
  });
  addEventListener("pageshow", () => {
    isLeaving = false;
    takeIfVisible();
  });
}
