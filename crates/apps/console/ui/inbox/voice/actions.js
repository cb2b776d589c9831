// What the user does with calls.

import { navigate } from "../../app/router.js";
import { me } from "../../app/session.js";
import { connection, newId } from "../../lib/api/connection.js";
import { signal } from "../../lib/preact.js";
import { checkMicrophone } from "../../lib/webrtc.js";
import { accept, focusRequest, resolve } from "../agent/actions.js";
import { requireSession } from "../agent/session.js";
import { findWork, offers, until } from "../agent/store.js";
import { isOpen } from "../agent/work.js";
import { minePath } from "../paths.js";
import { claim, claimCall, join, releaseAudio } from "./audio.js";
import { awaitsCallback, dialable, isMonitoring, isPhoneNumber } from "./model.js";
import { softphone, worded } from "./softphone.js";
import { current, failedCall, pollNow } from "./store.js";

/** Who to call, and what about. An `account` that makes no calls gives way to the first line. @typedef {{number?: string, account?: string, conversationId?: string, ticketId?: string, displayName?: string}} Callee */
/** @typedef {{name: "transfer" | "keypad" | "settings" | "signOut"} | {name: "dial", callee: Callee, identity?: customers.IdentityKey}} PhoneDialog */

/** The softphone's open dialog. It belongs to the bar, so it is available on every screen. */
export const phoneDialog = signal(/** @type {PhoneDialog | undefined} */ (undefined));

/** Returns true if the user can start a call now. */
export const canDial = () =>
  !!me().agent && !!softphone.value?.lines.length && (!current.value || awaitsCallback(current.value.call));

/** Returns the customer of what is open. @param {import("../ticket/page.js").Item} item @returns {Callee} */
export function calleeOf({ ticket, work }) {
  const { account, customer } = work?.summary ?? ticket ?? {};
  return {
    number: isPhoneNumber(customer) ? customer : "",
    account,
    conversationId: isOpen(work) ? work?.id : "",
    ticketId: ticket?.ticketId,
    displayName: work?.summary.customerDisplayName || ticket?.customerName,
  };
}

/** Opens the dial dialog. Without a number, it proposes one from the profile of `identity`. @param {Callee} callee @param {customers.IdentityKey} [identity] */
export function askForNumber(callee, identity) {
  phoneDialog.value = { name: "dial", callee, identity };
}

/** A customer must not be connected to an agent who cannot speak. */
async function requireMicrophone() {
  if (!softphone.peek()?.phone) await checkMicrophone().catch((error) => Promise.reject(worded(error)));
}

/** Accepts an offer on a phone line, and takes its audio in this tab. @param {api.Offer} offer */
export async function answer(offer) {
  await requireMicrophone();
  await accept(offer);
  claimCall(offer.conversation?.conversationId ?? "");
}

/** Calls a customer, and opens the call's conversation. @param {Callee} callee @param {string} [requestId] */
export async function startCall({ number = "", ...about }, requestId = newId()) {
  await requireMicrophone();
  await requireSession();
  const account = softphone.peek()?.lines.find((line) => line.account === about.account)?.account;
  const { callId, conversationId: id } = await connection
    .call("CallService/StartCall", { ...about, account, requestId, number: dialable(number) })
    .catch((error) => Promise.reject(worded(error)));
  failedCall.value = undefined;
  claimCall(id, callId);
  pollNow();
  await until(() => findWork(id), 3_000);
  navigate(minePath(id));
  focusRequest.value = { id };
}

/** Calls the customer of a failed call again, in their callback if the agent has it or is offered it. @param {voice.Call} call */
export async function callAgain({ number, account, conversationId, sourceTicketId }) {
  const offer = offers.value.find(
    ({ conversation }) => conversation?.customer === number && conversation.account === account,
  );
  if (offer) await answer(offer);
  const id = offer?.conversation?.conversationId ?? conversationId;
  const work = findWork(id);
  await startCall({
    number,
    account,
    conversationId: isOpen(work) ? id : "",
    ticketId: sourceTicketId,
    displayName: work?.summary.customerDisplayName,
  });
}

/** @param {voice.Call} call @param {voice.CallAction} action @param {{agent?: string, number?: string}} [party] */
export async function control({ callId }, action, party) {
  await connection
    .call("CallService/ControlCall", { requestId: newId(), callId, action, ...party })
    .catch((error) => Promise.reject(worded(error)))
    .finally(pollNow);
}

/** Ends a supervisor's or a consulted colleague's part. @param {import("./model.js").Current} left */
export async function leave({ call, listedIn }) {
  const work = findWork(listedIn);
  // A colleague who only disconnected would be expected to join again.
  if (!isMonitoring(call) && work && isOpen(work)) return resolve(work).finally(pollNow);
  releaseAudio();
  await control(call, "CALL_ACTION_LEAVE");
}

/** @param {voice.Call} call @param {"ROLE_LISTENING" | "ROLE_WHISPERING"} role */
export async function monitor(call, role) {
  await join({ call, listedIn: call.conversationId }, role, true).catch((error) => {
    if (claim.peek().callId === call.callId) releaseAudio();
    throw error;
  });
  pollNow();
}
