// What became of a reply, and where a conversation's replies go, in words.

import { stripBidiControls } from "../../lib/i18n.js";
import { remedyText } from "../problem.js";
import { t } from "./transcript-messages.js";

/**
 * `sending` is on its way to the cluster, `pending` is on its way to the provider, and `unread` waits in the widget of a
 * visitor who has left.
 * @typedef {"sending" | "pending" | "held" | "sent" | "unread" | "delivered" | "read" | "failed" | "canceled" | "skipped"} State
 */
/** @typedef {{displayName: string, isWidget: boolean}} Named */

/** @type {Record<tickets.ReplyState, State | undefined>} */
const STATES = {
  REPLY_STATE_UNSPECIFIED: undefined,
  REPLY_STATE_QUEUED: "pending",
  REPLY_STATE_HELD: "held",
  REPLY_STATE_SENT: "sent",
  REPLY_STATE_DELIVERED: "delivered",
  REPLY_STATE_READ: "read",
  REPLY_STATE_FAILED: "failed",
  REPLY_STATE_CANCELED: "canceled",
  REPLY_STATE_SKIPPED: "skipped",
};

/** The translations of the cluster's own reasons for a hold or a failure. Other reasons are the provider's. */
const FAILURES = /** @type {const} */ ([
  [/^the reply window is closed/, "windowClosed"],
  [/^the reply quota is used up/, "quotaUsed"],
  [/^the channel account \S+ is down/, "waitsForChannel"],
  [/^the provider's sending limit is reached/, "waitsForLimit"],
  [/^the provider refuses the account/, "waitsForRepair"],
  [/^the provider limits how fast/, "waitsForTurn"],
  [/^the customer has asked for no more messages/, "optedOut"],
]);

/** Returns the route if replies go through a provider, and undefined otherwise. @param {channels.GetDeliveryResponse} [delivery] */
export function externalRoute(delivery) {
  return delivery?.route?.isWidget ? undefined : delivery?.route;
}

/**
 * Returns what became of a message on an external channel, and why if it is held or has failed, or if a copy has.
 * @param {tickets.ReplyDelivery | undefined} delivery @returns {{state?: State, failure?: string}}
 */
export function statusOf(delivery) {
  const state = delivery && STATES[delivery.state];
  return { state, failure: state === "held" || state === "failed" || state === "sent" ? delivery?.reason : "" };
}

/** Returns a reason in the reader's words. A provider's ends with its cause, whose remedy comes first. @param {string} reason */
export function failureText(reason) {
  const [, words, cause] = /^(.*) \[([A-Z_]+)\]$/s.exec(reason) ?? [];
  if (words) return `${remedyText(`PROBLEM_CAUSE_${cause}`)} (${words})`;
  const key = FAILURES.find(([pattern]) => pattern.test(reason))?.[1];
  return key ? t(key) : reason;
}

/** @param {Named} route */
const isMail = ({ displayName }) => /^e-?mail$/i.test(displayName);

/** Returns the name of a route's channel. Without a route, the customer is in the widget. @param {Named | undefined} route */
export function routeName(route) {
  if (!route || route.isWidget) return t("webChat");
  return isMail(route) ? t("email") : stripBidiControls(route.displayName);
}

/** Explains a change of the route in two sentences: why, and where the conversation continues. @param {{from?: Named, to?: Named, cause: channels.RouteChangeCause, by: string}} change */
export function routeChangeText({ from, to, cause, by }) {
  const why = {
    ROUTE_CHANGE_CAUSE_UNSPECIFIED: "",
    ROUTE_CHANGE_CAUSE_FAILOVER: t("channelDown", { channel: routeName(from) }),
    ROUTE_CHANGE_CAUSE_FAILBACK: t("channelBack", { channel: routeName(to) }),
    ROUTE_CHANGE_CAUSE_STAFF: t("movedBy", { name: by }),
    ROUTE_CHANGE_CAUSE_CUSTOMER: t("movedByCustomer"),
  }[cause];
  const where =
    !to || to.isWidget
      ? t("continuesInChat")
      : isMail(to)
        ? t("continuesByEmail")
        : t("continuesOn", { channel: routeName(to) });
  return t("sentences", { first: why, second: where }).trim();
}
