// Calls in words.

import { icon } from "../../components/icon.js";
import { stopwatch } from "../../lib/format.js";
import { connection } from "../../lib/api/connection.js";
import { agentName, queueName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { t as channels } from "../channels/channel-messages.js";
import { t } from "./messages.js";
import { failureOf, offerKind } from "./model.js";
import { isPhoneLine } from "./softphone.js";

/** Names an agent, or returns a number as it is. @param {string} party */
export const partyName = (party) => (party.startsWith("+") ? party : agentName(party));

/** Returns what to call a caller without a name: their number, if there is one. @param {string | undefined} customer */
export function callerName(customer = "") {
  if (customer.startsWith("+")) return customer;
  return t(customer.startsWith("chat:") ? "webCaller" : "withheld");
}

/** Says that a caller's number proves nothing, because it can be forged. */
export function unverifiedBadge() {
  return html`<p><span class="badge warn" title=${t("notVerifiedText")}>${icon("shield-alert")}${channels("notVerified")}</span></p>`;
}

/** Returns the kind of an offer, or undefined if it is not on a phone line. @param {api.ConversationSummary | undefined} conversation */
export function phoneOfferKind(conversation) {
  return conversation && isPhoneLine(conversation.account) ? offerKind(conversation) : undefined;
}

/** Returns how long a call has been answered, or else how long it has lasted. @param {voice.Call} call */
export function elapsed({ answeredWallMs, startedWallMs, endedWallMs }) {
  return stopwatch((Number(endedWallMs) || connection.now()) - (Number(answeredWallMs) || Number(startedWallMs)));
}

/** @param {voice.CallEvent} event */
export function eventText({ kind, detail, outcome }) {
  const name = kind === "KIND_QUEUED" ? queueName(detail) : partyName(detail);
  const failure = failureOf(outcome);
  if (kind === "KIND_THIRD_PARTY_LEFT" && failure) return t("notReached", { name, reason: t(failure) });
  return t.optional(kind, { name }) ?? "";
}
