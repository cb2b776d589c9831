// A conversation that the agent handles, and what can be derived from it.

import { splitQuote } from "../../components/transcript/quote.js";
import { stripFormatting } from "../../components/text/text.js";
import { queueName, userName } from "../../lib/names.js";
import { t } from "../messages.js";
import { draftKey, hasDraft, hasOutcome, saved } from "../thread/saved.js";
import { callerName, phoneOfferKind } from "../voice/labels.js";
import { t as phone } from "../voice/messages.js";
import { isPhoneLine } from "../voice/softphone.js";

/**
 * @typedef {object} Work
 * @property {string} id
 * @property {api.ConversationSummary} summary
 * @property {api.TranscriptItem[]} items
 * @property {api.InternalNote[]} notes
 * @property {boolean} [isTyping] Whether the customer is typing.
 * @property {api.ConversationWarning_Warning} [warning] A timer that is about to expire.
 * @property {string} [removal] The cluster's explanation, once the conversation is no longer the agent's.
 */

const STAGES = /** @type {const} */ (["active", "wrapUp", "onHold", "removed"]);
/** The supervisor's name under which a ticket ends or moves its conversation. */
const SYSTEM = "system";

/** @typedef {(typeof STAGES)[number]} Stage */

/** @param {Work} work @returns {Stage} */
export function stageOf({ summary: { state }, removal }) {
  if (removal !== undefined) return "removed";
  return state === "CONVERSATION_STATE_ACTIVE"
    ? "active"
    : state === "CONVERSATION_STATE_ON_HOLD"
      ? "onHold"
      : "wrapUp";
}

/** The stage that the agent sees, in which wrap-up lasts until its form is saved or dismissed. @param {Work} work @returns {Stage} */
export function shownStage(work) {
  return saved(work.id, "needsOutcome") ? "wrapUp" : stageOf(work);
}

/** Returns true while the agent can write in a conversation. @param {Work | undefined} work */
export function isOpen(work) {
  return !!work && ["active", "onHold"].includes(shownStage(work));
}

/** Returns true if a conversation has left the agent with something that only its own row leads back to. @param {Work} work */
export function hasLeftovers({ id, removal }) {
  // The ticket of a conversation that has ended still takes the drafts.
  const isHandedOver = draftKey(id) !== id && (removal?.startsWith("closed") || saved(id, "isFinished"));
  return hasOutcome(id) || (!isHandedOver && (hasDraft(id, "reply") || hasDraft(id, "note")));
}

/** @param {{customerDisplayName: string, account?: string, customer?: string} | undefined} conversation */
export function customerName(conversation) {
  if (conversation?.customerDisplayName) return conversation.customerDisplayName;
  return isPhoneLine(conversation?.account) ? callerName(conversation?.customer) : t("visitor");
}

/** Says what is offered, and from which customer. @param {api.ConversationSummary | undefined} conversation */
export function offerTitle(conversation) {
  const [kind, name] = [phoneOfferKind(conversation), excerpt(customerName(conversation))];
  if (kind === "call" && name === phone("webCaller")) return phone("CALL_DIRECTION_WEB");
  return kind ? phone(`offer-${kind}`, { name }) : t("offerFrom", { name });
}

/** @param {api.TranscriptItem} item */
export function isFromCustomer(item) {
  return item.message?.author?.kind === "KIND_CUSTOMER";
}

/** Returns the new part of a message's text, or the names of its files. @param {api.Message | undefined} message */
export function gist(message) {
  const text = stripFormatting(splitQuote(message?.text ?? "").own);
  return text || (message?.attachments.map(({ name }) => name).join(", ") ?? "");
}

/** Returns true for a reply from a person. @param {api.TranscriptItem} item */
export function isFromStaff({ message }) {
  return ["KIND_AGENT", "KIND_SUPERVISOR"].includes(message?.author?.kind ?? "");
}

/** Returns the customer's messages after the last reply from a person. @param {Work} work */
export function unanswered({ items }) {
  return items.slice(items.findLastIndex(isFromStaff) + 1).filter(isFromCustomer);
}

/** Returns when the customer started to wait for a reply, or undefined if they are not waiting. @param {Work} work */
export function waitingSinceMs(work) {
  const first = unanswered(work)[0];
  if (first) return Number(first.wallMs);
  return work.items.some(({ message }) => message?.author?.kind === "KIND_AGENT")
    ? undefined
    : Number(work.summary.openedWallMs);
}

/** Sorts by stage, then by the longest wait for a reply, and then by age. @param {Work[]} list */
export function byRisk(list) {
  const since = (/** @type {Work} */ work) => waitingSinceMs(work) ?? Number.MAX_SAFE_INTEGER;
  return list.toSorted(
    (a, b) =>
      STAGES.indexOf(stageOf(a)) - STAGES.indexOf(stageOf(b)) ||
      since(a) - since(b) ||
      Number(a.summary.openedWallMs) - Number(b.summary.openedWallMs),
  );
}

/** Returns true if a transcript records the end of its conversation. @param {api.TranscriptItem[]} items */
export const hasCloseItem = (items) => items.some(({ change }) => change?.kind === "KIND_CLOSED");

/** Returns false during the wrap-up after a transfer, when the outcome is for the next agent to record. @param {Work} work */
export function hasEnded({ id, items, summary }) {
  if (saved(id, "needsOutcome")) return true;
  return Number(summary.endedWallMs) > 0 || hasCloseItem(items);
}

/** Says who or what has ended a conversation. @param {Work} work */
export function endText({ id, items, summary }) {
  const status = saved(id, "chosenStatus");
  if (status) return t(status === "TICKET_STATUS_RESOLVED" ? "endedResolved" : "endedByYou");
  const by = items.findLast(({ change }) => change?.kind === "KIND_CLOSED")?.change?.by;
  if (!by || phoneOfferKind(summary)) return t("removedClosed");
  if (by.kind === "KIND_CUSTOMER") return t("endedByCustomer");
  if (by.kind === "KIND_SYSTEM") return t(Number(summary.customerLeftWallMs) > 0 ? "endedAway" : "endedInactive");
  if (by.kind === "KIND_SUPERVISOR" && by.name !== SYSTEM) return t("endedBy", { name: userName(by.name) });
  return t("removedClosed");
}

/** @param {string} outcome @param {boolean} isBySupervisor @param {string} formerQueue */
function outcomeText(outcome, isBySupervisor, formerQueue) {
  const queue = /^transferred to queue (.*)/.exec(outcome)?.[1];
  if (queue) return queue === formerQueue ? t("removedRequeued") : t("transferredTo", { name: queueName(queue) });
  if (outcome === "closed") return t("removedClosed");
  if (outcome === "assigned to another agent") return t("removedAssigned");
  // A conversation that waits for the supervisor who takes it over is also reported as requeued.
  return t(outcome === "requeued" && !isBySupervisor ? "removedRequeued" : "removedOther");
}

/** Returns true if a conversation ended because its ticket was put aside. @param {string} removal */
export const isEndedByTicket = (removal) => removal.startsWith(`closed: by supervisor ${SYSTEM},`);

/** Returns true if a mail or a message has left the agent because it was answered. Its ticket stays. @param {Work} work */
export const isAnswered = ({ id, summary, removal }) =>
  summary.asynchronous && removal === "closed" && !!saved(id, "ticketId");

/** Translates the explanation in `ConversationRemoved`. @param {Work} work @param {string} removal */
export function removalText(work, removal) {
  const { id, summary } = work;
  if (saved(id, "isTransferred")) return t("transferred");
  if (removal === "closed") return endText(work);
  const [, outcome = "", supervisor, reason] = /^(.*?)(?:: by supervisor ([^,]*)(?:, (.*))?)?$/s.exec(removal) ?? [];
  const text = outcomeText(outcome, !!supervisor, summary.queue);
  if (!supervisor || supervisor === SYSTEM) return text;
  return `${text} ${t(reason ? "changedByWithReason" : "changedBy", { name: userName(supervisor), reason: reason ?? "" })}`;
}

/** Shortens outside text for a place that cannot clip it, such as a toast or an accessible name. @param {string} text */
export function excerpt(text, length = 80) {
  return text.length > length ? `${text.slice(0, length).replace(/[\ud800-\udbff]$/, "")}…` : text;
}
