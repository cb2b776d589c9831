// What a conversation's summary says, in words.

import { icon } from "../../components/icon.js";
import { callerName } from "../voice/labels.js";
import { t as phone } from "../voice/messages.js";
import { isPhoneLine } from "../voice/softphone.js";
import { language, stripBidiControls } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { t, translated } from "./messages.js";

/** @typedef {import("../../components/icon.js").IconName} IconName */

/** The tone and icon of each state. @type {Partial<Record<api.ConversationState, [string, IconName]>>} */
const LOOKS = {
  CONVERSATION_STATE_BOT: ["violet", "bot"],
  CONVERSATION_STATE_QUEUED: ["warn", "clock"],
  CONVERSATION_STATE_OFFERED: ["blue", "bell"],
  CONVERSATION_STATE_ACTIVE: ["ok", "message-circle"],
  CONVERSATION_STATE_ON_HOLD: ["neutral", "pause"],
  CONVERSATION_STATE_WRAP_UP: ["violet", "pencil"],
  CONVERSATION_STATE_CLOSED: ["neutral", "check"],
  CONVERSATION_STATE_ABANDONED: ["bad", "log-out"],
};

/** @param {api.ConversationSummary} conversation */
export function isWaiting({ state }) {
  return state === "CONVERSATION_STATE_QUEUED" || state === "CONVERSATION_STATE_OFFERED";
}

/** Returns true while the customer is still in the conversation. @param {api.ConversationSummary} conversation */
export function isLive(conversation) {
  return !hasEnded(conversation) && conversation.state !== "CONVERSATION_STATE_WRAP_UP";
}

/** @param {api.ConversationSummary} conversation */
export function hasEnded({ state }) {
  return state === "CONVERSATION_STATE_CLOSED" || state === "CONVERSATION_STATE_ABANDONED";
}

/** Returns true if an agent has a call, as opposed to a callback or a voicemail. @param {api.ConversationSummary} conversation */
export function isActiveCall({ state, account, asynchronous, outbound }) {
  return state === "CONVERSATION_STATE_ACTIVE" && isPhoneLine(account) && (!asynchronous || outbound);
}

/** Returns true for a visitor who has neither signed in nor an address on a channel. @param {api.ConversationSummary} conversation */
export function isAnonymous({ customer }) {
  return customer.startsWith("anonymous:");
}

/** @param {api.ConversationSummary} conversation */
export function customerName(conversation) {
  const { customerDisplayName, account, customer } = conversation;
  if (customerDisplayName) return customerDisplayName;
  if (isPhoneLine(account)) return callerName(customer);
  return isAnonymous(conversation) ? t("visitor") : customer;
}

/** Returns the name of a language, or its tag if the browser does not know it. @param {string} tag */
export function languageName(tag) {
  try {
    return new Intl.DisplayNames(language.value, { type: "language" }).of(tag) ?? tag;
  } catch {
    return stripBidiControls(tag);
  }
}

/** @param {{conversation: api.ConversationSummary}} props */
export function StateBadge({ conversation }) {
  const { state, quarantined } = conversation;
  if (quarantined) return html`<span class="badge bad">${icon("triangle-alert")}${t("quarantined")}</span>`;
  if (isActiveCall(conversation)) return html`<span class="badge ok">${icon("phone")}${phone("onCall")}</span>`;
  const [tone, name] = LOOKS[state] ?? ["neutral", "info"];
  return html`<span class="badge ${tone}">${icon(name)}${translated(state, state)}</span>`;
}

/** The customer's rating, or nothing. @param {{score: number}} props */
export function Score({ score }) {
  if (!score) return null;
  return html`<span class="score sm soft num" role="img" aria-label=${t("score", { score })}>${icon("star", "xs")}${score}</span>`;
}
