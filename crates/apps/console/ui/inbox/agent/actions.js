// What the agent does with offers, conversations and their status.

import { navigate } from "../../app/router.js";
import { me } from "../../app/session.js";
import { toast, toastError } from "../../components/toast.js";
import { t as customers } from "../../customers/messages.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId } from "../../lib/api/connection.js";
import { batch, effect, signal, untracked } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { askForNotifications } from "../alerts.js";
import { settings } from "../catalog.js";
import { withinBytes } from "../composer/completion.js";
import { hasCustomerWrittenAfter, readSequence } from "../composer/sending/crossing.js";
import { drained, enqueue, setRefusal, toConversation, unsentIn } from "../composer/sending/outbox.js";
import { invitations, isConsultation, refreshInvitations } from "../invitations.js";
import { t } from "../messages.js";
import { currentView, isOpenItem, itemPath, minePath, openNext } from "../paths.js";
import { addToDraft, draftKey, forgetDrafts, forgetSaved, hasOutcome, saved, setSaved } from "../thread/saved.js";
import { mayPassUnseen } from "../thread/seen.js";
import { changeTicket } from "../ticket/data.js";
import { t as tickets } from "../ticket/messages.js";
import { offerUndo, undoStatus } from "../undo.js";
import { isEndedByErasure, isErased, isOwnEndedCall } from "../voice/erased.js";
import { phoneOfferKind } from "../voice/labels.js";
import { deliverCallNotes, postCallNotes } from "../voice/notes.js";
import { act, requireSession } from "./session.js";
import { conversations, findWork, offers, until, workIn } from "./store.js";
import {
  byRisk,
  customerName,
  excerpt,
  hasCloseItem,
  hasEnded,
  hasLeftovers,
  isAnswered,
  isEndedByTicket,
  shownStage,
  stageOf,
} from "./work.js";

/** @typedef {import("./work.js").Work} Work */
/** @typedef {{toAgent?: string, toQueue?: string, toSite?: string, wait?: boolean, note?: string}} Transfer */

const QUESTION_BYTES_MAX = LIMITS["desk.StartConsultationRequest.text.bytes"];
/** The default disposition that says that work remains. */
const FOLLOW_UP = "follow-up";
/** The default disposition that says what resolving says. */
export const RESOLVED = "resolved";
/** How often the calls that have ended are checked for an erasure. */
const ERASURE_POLL_MS = 1_000;

/** Asks a ticket's composer or wrap-up form to take the focus. Only the agent's own actions set it. */
export const focusRequest = signal(
  /** @type {{id: string, mode?: "reply" | "forward", sequence?: number} | undefined} */ (undefined),
);

/** Adds a text to the draft of the reply, and shows it. @param {string} id @param {string} text */
export function appendToReply(id, text) {
  addToDraft(id, "reply", { text }, "after");
  focusRequest.value = { id, mode: "reply" };
}

/** @param {Work} work */
const asOwner = ({ id, summary }) => ({ requestId: newId(), conversationId: id, ownerEpoch: summary.ownerEpoch });

/** @param {api.AgentStatus} status */
export function setStatus(status) {
  if (status.ready) askForNotifications();
  return act("AgentService/SetStatus", { requestId: newId(), status });
}

/** Sets or cancels the status that follows the current conversations. @param {api.AgentStatus} [status] */
export function setNextStatus(status) {
  return act("AgentService/SetNextStatus", { requestId: newId(), status });
}

/** Accepts an offer, and opens its conversation. @param {api.Offer} offer */
export async function accept({ offerId, ownerEpoch }) {
  const { conversationId: id } = await act("AgentService/AcceptOffer", { requestId: newId(), offerId, ownerEpoch });
  await until(() => findWork(id) && findWork(id)?.removal === undefined);
  navigate(minePath(id));
  focusRequest.value = { id };
  // This completes a warm transfer, after which the previous agent can no longer end the consultation.
  const isConsulted = invitations.value.some((item) => item.conversationId === id && isConsultation(item));
  if (isConsulted) endConsultation(id, me().name).then(refreshInvitations, () => {});
}

/** @param {api.Offer} offer */
export function decline({ offerId }) {
  return act("AgentService/DeclineOffer", { requestId: newId(), offerId });
}

/**
 * Makes the user, a supervisor or an admin with an agent, the owner of a conversation, and opens it in the inbox.
 * @param {string} conversationId @param {string} reason @throws {ApiError}
 */
export async function takeOver(conversationId, reason) {
  if (!me().agent) throw new ApiError({ message: t("noAgentText") });
  await requireSession();
  await connection.call("SupervisorService/TakeOver", { requestId: newId(), conversationId, reason });
  const offer = await until(() =>
    offers.value.find(({ conversation }) => conversation?.conversationId === conversationId),
  );
  if (!offer) throw new ApiError({ message: t("OFFER_ENDED") });
  await accept(offer);
}

/** @param {Work} work */
export async function toggleHold(work) {
  await drained(work.id);
  await act(
    stageOf(work) === "onHold" ? "AgentService/ResumeConversation" : "AgentService/HoldConversation",
    asOwner(work),
  );
  setRefusal(work.id);
}

/** Takes a removed conversation off the list. @param {string} id */
function forget(id) {
  const forgotten = findWork(id);
  if (forgotten) postCallNotes(forgotten);
  conversations.value = conversations.value.filter((work) => work.id !== id);
  forgetSaved(id);
}

/** Closes a removed conversation, and opens the agent's most urgent one, or else the next row, in its place. @param {string} id */
export function dismiss(id) {
  batch(() => {
    forget(id);
    if (!isOpenItem(id)) return;
    const next = currentView() === "mine" ? byRisk(conversations.value)[0] : undefined;
    if (next || !openNext()) navigate(itemPath(next?.id), { replace: true });
  });
}

/** Waits until the agent can no longer write in a conversation. Returns undefined after a timeout. @param {string} id */
function untilLeft(id) {
  return until(() => {
    // An answered mail can have left the list already.
    const work = findWork(id);
    return !work || ["wrapUp", "removed"].includes(stageOf(work)) ? { work } : undefined;
  });
}

/** Waits until the agent can no longer write in a conversation, and then moves them on. @param {string} id */
export async function moveOn(id) {
  const left = await untilLeft(id);
  if (!left) return;
  if (left.work && stageOf(left.work) === "wrapUp") focusRequest.value = { id };
  else if (!left.work || !hasLeftovers(left.work)) dismiss(id);
}

/** @param {Work} work @param {boolean} wrapUp Asks for wrap-up in a queue that grants it on request. */
export async function resolve(work, wrapUp = false) {
  if (!(await mayPassUnseen(work.id))) return;
  const request = { ...asOwner(work), wrapUp, readSequence: readSequence(work) };
  await drained(work.id);
  // The stream can report the end before the call returns.
  const leaving = untilLeft(work.id);
  setSaved(work.id, "chosenStatus", "TICKET_STATUS_RESOLVED");
  await act("AgentService/CloseConversation", request).catch((error) => {
    setSaved(work.id, "chosenStatus", "");
    throw error;
  });
  const left = await leaving;
  const { items, removal } = left?.work ?? findWork(work.id) ?? work;
  // A stream that has stalled or reconnected may lack a message that keeps the ticket open.
  const mayLackItems = !left || (removal !== undefined && !hasCloseItem(items));
  if (hasCustomerWrittenAfter(items, request.readSequence)) {
    setSaved(work.id, "chosenStatus", "TICKET_STATUS_OPEN");
    toast(tickets("staysOpen"), "accent");
  } else if (mayLackItems) {
    setSaved(work.id, "chosenStatus", "");
    toast(t("removedClosed"));
  } else {
    const text = t("resolvedFor", { name: excerpt(customerName(work.summary)) });
    offerUndo([draftKey(work.id)], text, () => reopenResolved(work));
  }
  await moveOn(work.id);
}

/** Takes back the resolution of a conversation. Its customer and the agent then continue in the ticket. @param {Work} work */
async function reopenResolved(work) {
  const { id } = work;
  const { ticket } = await connection.call("TicketService/GetTicket", { conversationId: id });
  const [ticketId] = ticket ? await undoStatus([ticket.ticketId]) : [];
  if (!ticketId) throw new ApiError({ message: t("notUndone", { count: 1, id: ticket?.ticketId ?? "" }) });
  toast(t("undone"));
  navigate(minePath(ticketId));
  setSaved(id, "chosenStatus", "");
  const ended = findWork(id);
  if (ended && ended.removal === undefined) await act("AgentService/FinishWrapUp", asOwner(ended));
  if (await until(() => findWork(id)?.removal !== undefined || !findWork(id))) forget(id);
  focusRequest.value = { id: ticketId };
}

/** @param {Work} work @param {Transfer} target */
export async function transfer(work, target) {
  postCallNotes(work);
  await drained(work.id);
  // The stream can report the removal before the call returns.
  setSaved(work.id, "isTransferred", true);
  await act("AgentService/TransferConversation", { ...asOwner(work), ...target }).catch((error) => {
    setSaved(work.id, "isTransferred", false);
    throw error;
  });
  setSaved(work.id, "warmTransfer", null);
  void moveOn(work.id);
}

/** @param {Work} work @param {import("../thread/saved.js").WarmTransfer} warm */
export function completeWarmTransfer(work, { agent, queue }) {
  return transfer(work, { toAgent: agent, wait: true }).catch((error) => {
    // A colleague who does not serve the conversation's current queue can receive it only through their own.
    if (queue && error.reason === "AGENT_NOT_ELIGIBLE") return transfer(work, { toQueue: queue });
    throw error;
  });
}

/** Invites a colleague, and keeps the question as a note. @param {Work} work @param {string} user @param {string} question */
export async function consult(work, user, question) {
  const text = withinBytes(question, QUESTION_BYTES_MAX);
  await connection.call("DeskService/StartConsultation", { requestId: newId(), conversationId: work.id, user, text });
  if (question) enqueue(toConversation(work, "note", question));
}

/** @param {string} conversationId @param {string} user */
export async function endConsultation(conversationId, user) {
  await connection.call("DeskService/EndConsultation", { requestId: newId(), conversationId, user });
  if (saved(conversationId, "warmTransfer")?.user === user) setSaved(conversationId, "warmTransfer", null);
}

/** Undoes or prevents the resolution of a ticket by the end of its conversation. @param {string} conversationId */
async function keepTicketOpen(conversationId) {
  const { ticket } = await connection.call("TicketService/GetTicket", { conversationId });
  const isAboutToResolve = ticket?.live && ticket.status === "TICKET_STATUS_OPEN";
  if (!ticket || (ticket.status !== "TICKET_STATUS_RESOLVED" && !isAboutToResolve)) return;
  await changeTicket(ticket, { status: "TICKET_STATUS_OPEN" });
  toast(t("openForFollowUp", { id: ticket.ticketId }));
}

/** Removes an erased customer's call and its drafts. It has no outcome to record. @param {Work} work */
async function discardErased(work) {
  const { id } = work;
  forgetDrafts(id);
  if (findWork(id) && findWork(id)?.removal === undefined) {
    await act("AgentService/FinishWrapUp", asOwner(work));
    await until(() => findWork(id)?.removal !== undefined || !findWork(id));
    forgetDrafts(id);
  }
  if (!findWork(id)) return;
  dismiss(id);
  toast(customers("eraseDone"));
}

/** No event announces an erasure, so the calls that have ended are checked while they are in the list. */
async function watchForErasures() {
  for (const work of conversations.peek().filter(isOwnEndedCall))
    if (await isErased(work)) await discardErased(work).catch(() => {});
  setTimeout(watchForErasures, ERASURE_POLL_MS);
}

/** Returns the outcome that the agent has chosen in the form, or else by resolving the conversation. @param {string} id */
export function dispositionOf(id) {
  const isOffered = settings.value?.dispositions.some(({ code }) => code === RESOLVED);
  const isResolved = isOffered && saved(id, "chosenStatus") === "TICKET_STATUS_RESOLVED";
  return saved(id, "disposition") || (isResolved ? RESOLVED : "");
}

/** Records the outcome, which also works after the time for wrap-up has run out, and frees the agent. @param {Work} work */
export async function finishWrapUp(work) {
  const { id } = work;
  // This resolves a ticket whose customer has written last.
  if (hasEnded(work) && !(await mayPassUnseen(id))) return;
  if (await isErased(work)) return discardErased(work);
  await deliverCallNotes(work);
  const outcome = { disposition: dispositionOf(id), summary: saved(id, "summary").trim() };
  if (outcome.disposition && hasEnded(work)) {
    await connection.call("DeskService/SetDisposition", { requestId: newId(), conversationId: id, ...outcome });
    if (outcome.disposition === FOLLOW_UP) keepTicketOpen(id).catch(toastError);
  }
  if (findWork(id)?.removal === undefined) await act("AgentService/FinishWrapUp", asOwner(work));
  if (await until(() => findWork(id)?.removal !== undefined || !findWork(id))) dismiss(id);
}

/** Stores what brings a conversation back after a reload, for as long as it is needed. @param {Work} work @param {boolean} isNeeded */
function keep({ id, summary, removal }, isNeeded) {
  const kept = saved(id, "kept");
  if (isNeeded && (!kept || kept.removal !== removal))
    setSaved(id, "kept", { summary: { ...summary, attributes: [] }, removal });
  else if (!isNeeded && kept) setSaved(id, "kept", null);
}

/** Posts the notes of a call that has left the agent, and takes it off the list if it has simply ended. @param {Work} work */
function tidyCall(work) {
  const { id, summary, removal } = work;
  if (isEndedByErasure(work)) return void discardErased(work);
  postCallNotes(work);
  if (removal === undefined || hasLeftovers(work)) return;
  const isPlainEnd = removal === "closed" || isEndedByTicket(removal);
  if (!isPlainEnd && phoneOfferKind(summary) !== "consultation") return;
  // The ticket stays on the screen, because the agent may have more to write.
  if (saved(id, "ticketId")) forget(id);
  else dismiss(id);
}

/** Tidies a call once in each stage, so that later typing is left alone and a refused note is not sent in a loop. */
function startTidyingCalls() {
  let tidied = /** @type {Set<string>} */ (new Set());
  const keyOf = (/** @type {Work} */ work) => `${work.id} ${stageOf(work)}`;
  const hasLeft = (/** @type {Work} */ work) =>
    shownStage(work) === "removed" || (stageOf(work) === "wrapUp" && !hasEnded(work));
  effect(() => {
    const left = conversations.value.filter((work) => phoneOfferKind(work.summary) && hasLeft(work));
    // The actions that wait for the removal see it first.
    for (const work of left) if (!tidied.has(keyOf(work))) queueMicrotask(() => tidyCall(work));
    tidied = new Set(left.map(keyOf));
  });
}

/** A removed conversation stays in the list only while it is open, has text that was not sent, or needs an outcome. */
export function startTidying() {
  startTidyingCalls();
  void watchForErasures();
  effect(() => {
    const inWrapUp = settings.value?.dispositions.length
      ? conversations.value.filter((work) => stageOf(work) === "wrapUp")
      : [];
    untracked(() => {
      for (const { id } of inWrapUp.filter(hasEnded)) setSaved(id, "needsOutcome", true);
    });
  });
  effect(() => {
    for (const work of conversations.value) {
      const isUnfinished = hasLeftovers(work) || unsentIn(work.id).length > 0;
      const isReplaced = workIn(work.id) !== work && !hasOutcome(work.id);
      const staysOnScreen = isOpenItem(work.id) && !isAnswered(work);
      if (work.removal !== undefined && (isReplaced || (!staysOnScreen && !isUnfinished)))
        untracked(() => forget(work.id));
      else untracked(() => keep(work, isUnfinished));
    }
  });
}
