// The agent's state, offers and conversations, as the session stream reports them.
//
// Every stream starts with a snapshot. It is merged into what the inbox already shows, so a reconnect repeats no
// message and no alert.

import { effect, signal } from "../../lib/preact.js";
import { alertMessage, alertOffer, alertRemoval, alertStatus, alertWarning } from "../alerts.js";
import { readOn } from "../conversation/reader.js";
import { draftKey, hasOutcome, keptConversations, saved, setSaved } from "../thread/saved.js";
import { isFromCustomer, stageOf, unanswered } from "./work.js";

/** @typedef {import("./work.js").Work} Work */
/** `deadlineMs` is on the browser's clock. @typedef {api.Offer & {deadlineMs: number}} Offer */

/** How long a typing indicator lasts unless it is renewed. */
const TYPING_MS = 6_000;
/** How long reading a redacted transcript may take. */
const READ_AGAIN_MS = 60_000;

export const agent = signal(/** @type {api.AgentSummary | undefined} */ (undefined));
export const offers = signal(/** @type {Offer[]} */ ([]));
export const conversations = signal(/** @type {Work[]} */ ([]));
/** The cells whose conversations may be missing. Undefined until the first snapshot is complete. */
export const missingCells = signal(/** @type {number[] | undefined} */ (undefined));

/** The IDs of the conversations and offers that the current stream has sent. @type {Set<string>} */
const confirmed = new Set();
/** @type {Map<string, number>} */
const typingTimers = new Map();

/** @param {string | undefined} id */
export function findWork(id) {
  return conversations.value.find((work) => work.id === id);
}

/**
 * Returns the agent's conversation in a ticket. One that is still theirs comes before one that has ended.
 * @param {string} id The ID of the ticket, or of one of its conversations. @param {tickets.Ticket} [ticket]
 */
export function workIn(id, ticket) {
  const candidates = conversations.value.filter(
    (work) => draftKey(work.id) === draftKey(id) || work.id === ticket?.conversationId,
  );
  return (
    candidates.find((work) => work.id === id && (hasOutcome(id) || stageOf(work) === "wrapUp")) ??
    candidates.findLast((work) => stageOf(work) !== "removed") ??
    candidates.at(-1)
  );
}

/** @param {Work} work */
export function unreadCount(work) {
  const read = saved(work.id, "agentRead");
  return stageOf(work) === "removed" ? 0 : unanswered(work).filter((item) => Number(item.sequence) > read).length;
}

/**
 * Waits until `read` returns something truthy, and returns it. Returns undefined after `timeoutMs`.
 * @template T @param {() => T} read Reads signals. @returns {Promise<T | undefined>}
 */
export function until(read, timeoutMs = 10_000) {
  const { promise, resolve } = /** @type {PromiseWithResolvers<T | undefined>} */ (Promise.withResolvers());
  const timer = setTimeout(() => resolve(undefined), timeoutMs);
  const stop = effect(() => {
    const value = read();
    if (value) resolve(value);
  });
  return promise.finally(() => {
    clearTimeout(timer);
    stop();
  });
}

/** @param {string} id @param {(work: Work) => Partial<Work>} change */
function update(id, change) {
  conversations.value = conversations.value.map((work) => (work.id === id ? { ...work, ...change(work) } : work));
}

/** @param {api.AgentSummary} next */
function onAgent(next) {
  if (agent.value) alertStatus(agent.value, next);
  agent.value = next;
}

/** @param {api.Offer} offer */
function onOffer(offer) {
  confirmed.add(offer.offerId);
  if (offers.value.some(({ offerId }) => offerId === offer.offerId)) return;
  offers.value = [...offers.value, { ...offer, deadlineMs: Date.now() + Number(offer.expiresInMs) }];
  alertOffer(offer);
}

/** Replaces a conversation's items and notes with those that are stored now, and keeps later ones. @param {string} id */
async function readAgain(id) {
  // If this fails, the timeline still shows the ticket's redacted entries in their place.
  const read = await readOn(id, undefined, AbortSignal.timeout(READ_AGAIN_MS)).catch(() => undefined);
  if (!read) return;
  update(id, ({ items, notes }) => ({
    items: [...read.items, ...items.slice(read.items.length)],
    notes: [...read.notes, ...notes.slice(read.notes.length)],
  }));
}

/** @param {api.ConversationSummary} summary */
function onSummary(summary) {
  const id = summary.conversationId;
  const known = findWork(id);
  update(id, () => ({ summary }));
  if (known && summary.redactions > known.summary.redactions) void readAgain(id);
}

/** @param {api.AssignedConversation} assigned */
function onConversation({ conversation: summary, items, notes }) {
  if (!summary) return;
  const id = summary.conversationId;
  confirmed.add(id);
  if (summary.state === "CONVERSATION_STATE_ACTIVE") setSaved(id, "isTransferred", false);
  if (!findWork(id)) {
    conversations.value = [...conversations.value, { id, summary, items, notes }];
    return;
  }
  onSummary(summary);
  update(id, (known) => ({
    removal: undefined,
    items: [...known.items, ...items.slice(known.items.length)],
    notes: [...known.notes, ...notes.slice(known.notes.length)],
  }));
}

/** @param {api.ConversationItem} added */
function onItem({ conversationId: id, item }) {
  const work = findWork(id);
  if (!work || !item || Number(item.sequence) <= Number(work.items.at(-1)?.sequence ?? 0)) return;
  const stopsTimer =
    work.warning === "WARNING_FIRST_REPLY" ? item.message?.author?.kind === "KIND_AGENT" : !!item.message;
  update(id, () => ({
    items: [...work.items, item],
    isTyping: work.isTyping && !isFromCustomer(item),
    warning: stopsTimer ? undefined : work.warning,
  }));
  if (isFromCustomer(item) && Number(item.sequence) > Number(work.summary.lastSequence)) alertMessage(work, item);
}

/** @param {api.ConversationNote} added */
function onNote({ conversationId: id, note }) {
  update(id, ({ notes }) =>
    note && Number(note.number) > Number(notes.at(-1)?.number ?? 0) ? { notes: [...notes, note] } : {},
  );
}

/** @param {api.ConversationIndicator} event */
function onIndicator({ conversationId: id, indicator }) {
  if (indicator?.author?.kind !== "KIND_CUSTOMER") return;
  if (Number(indicator.readSequence) > saved(id, "customerRead"))
    setSaved(id, "customerRead", Number(indicator.readSequence));
  update(id, ({ summary }) => ({ isTyping: indicator.typing && !summary.asynchronous }));
  clearTimeout(typingTimers.get(id));
  typingTimers.set(
    id,
    setTimeout(() => {
      typingTimers.delete(id);
      update(id, () => ({ isTyping: false }));
    }, TYPING_MS),
  );
}

/** @param {api.ConversationWarning} event */
function onWarning({ conversationId: id, warning }) {
  update(id, () => ({ warning }));
  const work = findWork(id);
  if (work) alertWarning(work);
}

/** @param {string} id @param {string} removal */
function onRemoved(id, removal) {
  const work = findWork(id);
  if (!work || work.removal !== undefined) return;
  update(id, () => ({ removal, warning: undefined, isTyping: false }));
  alertRemoval(work, removal);
}

/** What a snapshot omits has ended in the meantime, unless its cell did not answer. @param {number[]} cells */
function onSnapshotComplete(cells) {
  const isUnknown = (/** @type {string} */ id) => cells.some((cell) => id.startsWith(`c${cell}-`));
  offers.value = offers.value.filter(
    (offer) => confirmed.has(offer.offerId) || isUnknown(offer.conversation?.conversationId ?? ""),
  );
  for (const { id } of conversations.value) if (!confirmed.has(id) && !isUnknown(id)) onRemoved(id, "");
  for (const { summary, removal = "" } of keptConversations()) {
    const id = summary.conversationId;
    if (!findWork(id) && !isUnknown(id))
      conversations.value = [...conversations.value, { id, summary, items: [], notes: [], removal }];
  }
  missingCells.value = cells;
}

/** @param {api.AgentSessionResponse} response */
export function applyResponse(response) {
  const { welcome, summary, offerEnded, removed } = response;
  if (welcome) confirmed.clear();
  if (welcome?.agent) onAgent(welcome.agent);
  if (response.agent) onAgent(response.agent);
  if (response.offer) onOffer(response.offer);
  if (offerEnded) offers.value = offers.value.filter(({ offerId }) => offerId !== offerEnded.offerId);
  if (response.conversation) onConversation(response.conversation);
  if (summary) onSummary(summary);
  if (response.item) onItem(response.item);
  if (response.note) onNote(response.note);
  if (response.indicator) onIndicator(response.indicator);
  if (response.warning) onWarning(response.warning);
  if (removed) onRemoved(removed.conversationId, removed.reason);
  if (response.snapshotComplete) onSnapshotComplete(response.snapshotComplete.missingCells);
}

/** Records that the session has ended, which takes all work from the agent. */
export function clearSession() {
  agent.value = undefined;
  offers.value = [];
  conversations.value = conversations.value.map((work) => ({
    ...work,
    removal: work.removal ?? "",
    warning: undefined,
    isTyping: false,
  }));
}
