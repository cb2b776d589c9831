// What became of a reply, and where a conversation's replies go, in words.

import { stripBidiControls } from "../lib/i18n.js";
import { t } from "./transcript-messages.js";

/** `sending` is on its way to the cluster, and `pending` on its way to the provider. */
/** @typedef {"sending" | "pending" | "sent" | "delivered" | "read" | "failed" | "skipped"} State */
/** @typedef {{displayName: string, isWidget: boolean}} Named */

/** @type {Record<channels.DeliveryState, State>} */
const STATES = {
  DELIVERY_STATE_UNSPECIFIED: "sent",
  DELIVERY_STATE_DELIVERED: "delivered",
  DELIVERY_STATE_READ: "read",
  DELIVERY_STATE_FAILED: "failed",
  DELIVERY_STATE_SKIPPED: "skipped",
};

/** The translations of the cluster's own reasons for a failure, by their first words. Other reasons are the provider's. */
const FAILURES = /** @type {const} */ ([
  ["the reply window is closed", "windowClosed"],
  ["the reply quota is used up", "quotaUsed"],
]);

/** Returns the route if replies go through a provider, and undefined otherwise. @param {channels.GetDeliveryResponse} [delivery] */
export function externalRoute(delivery) {
  return delivery?.route?.isWidget ? undefined : delivery?.route;
}

/**
 * Returns what is known about an item that is meant for the customer.
 * @param {api.TranscriptItem} item @param {channels.GetDeliveryResponse | undefined} delivery
 * @param {number | undefined} readSequence How far the customer has read in the widget.
 * @returns {{state?: State, failure?: string}}
 */
export function statusOf({ sequence, message }, delivery, readSequence) {
  const status = delivery?.statuses.find((candidate) => candidate.sequence === sequence);
  if (status)
    return { state: STATES[status.state], failure: status.state === "DELIVERY_STATE_FAILED" ? status.reason : "" };
  if (delivery && externalRoute(delivery))
    return { state: Number(sequence) > Number(delivery.sentThrough) ? "pending" : "sent" };
  if (!message || readSequence === undefined) return {};
  return { state: Number(sequence) <= readSequence ? "read" : "sent" };
}

/** Counts the replies from staff that the provider does not have yet. @param {api.TranscriptItem[]} items @param {channels.GetDeliveryResponse} delivery */
export function pendingReplies(items, { sentThrough }) {
  const isReply = (/** @type {api.TranscriptItem} */ { message }) =>
    ["KIND_AGENT", "KIND_SUPERVISOR"].includes(message?.author?.kind ?? "");
  return items.filter((item) => Number(item.sequence) > Number(sentThrough) && isReply(item)).length;
}

/** @param {string} reason */
export function failureText(reason) {
  const key = FAILURES.find(([start]) => reason.startsWith(start))?.[1];
  return key ? t(key) : reason;
}

/** @param {Named} route */
const isMail = ({ displayName }) => /^e-?mail$/i.test(displayName);

/** Returns the name of a route's channel. Without a route, the customer is in the widget. @param {Named | undefined} route */
export function routeName(route) {
  if (!route || route.isWidget) return t("webChat");
  return isMail(route) ? t("email") : stripBidiControls(route.displayName);
}

/** Explains a change of the route in two sentences: why, and where the conversation continues. @param {channels.RouteChange} change */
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
