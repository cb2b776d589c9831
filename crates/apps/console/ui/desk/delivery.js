// Follows how the open conversation's replies reach the customer, and shows the channel's health and limits.

import { externalRoute, pendingReplies, routeName } from "../components/delivery.js";
import { icon } from "../components/icon.js";
import { hasEnded } from "../conversations/summary.js";
import { connection } from "../lib/connection.js";
import { dateTime, duration, number } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { stripBidiControls } from "../lib/i18n.js";
import { html, useEffect, useState } from "../lib/preact.js";
import { t } from "./channel-messages.js";
import { channelName, isOut } from "./channels.js";

/** @typedef {channels.GetDeliveryResponse} Delivery */
/** @typedef {import("../lib/hooks.js").Query<Delivery | undefined>} DeliveryQuery */

const POLL_MS = 2_500;
/** How often the page asks while a working channel is sending a reply. */
const SENDING_POLL_MS = 700;
/** With less of the reply window left, it is shown as a warning. */
const WINDOW_WARN_MS = 3_600_000;

/**
 * Polls the delivery of an asynchronous conversation. Any other conversation has no data.
 * @param {api.ConversationSummary} conversation @param {api.TranscriptItem[]} items @returns {DeliveryQuery}
 */
export function useDelivery(conversation, items) {
  const { conversationId, asynchronous } = conversation;
  const [isSending, setSending] = useState(false);
  const query = useQuery(
    async (signal) =>
      asynchronous ? connection.call("DeliveryService/GetDelivery", { conversationId }, { signal }) : undefined,
    [conversationId, asynchronous],
    isSending ? SENDING_POLL_MS : asynchronous && !hasEnded(conversation) ? POLL_MS : 0,
  );
  const { data, error } = query;
  const isUnderWay = !error && data?.health === "CHANNEL_HEALTH_UP" && pendingReplies(items, data) > 0;
  useEffect(() => setSending(isUnderWay), [isUnderWay]);
  return query;
}

/** Returns the name of the channel on which a conversation is now. @param {api.ConversationSummary} conversation @param {Delivery} [delivery] */
export function currentChannel({ account }, delivery) {
  return delivery?.route ? routeName(delivery.route) : channelName(account);
}

/** Returns how long the provider still accepts replies, or undefined if it has no such limit. @param {Delivery} delivery */
function windowLeftMs({ windowEndsWallMs }) {
  return Number(windowEndsWallMs) > 0 ? Math.max(0, Number(windowEndsWallMs) - connection.now()) : undefined;
}

/** Returns what keeps a reply from reaching the customer, if anything. @param {Delivery | undefined} delivery */
export function obstacle(delivery) {
  if (!delivery || !externalRoute(delivery)) return undefined;
  if (isOut(delivery.health)) return delivery.health === "CHANNEL_HEALTH_DOWN" ? "isDown" : "isDisabled";
  if (windowLeftMs(delivery) === 0) return "windowClosed";
  return delivery.repliesLeft === 0 ? "quotaUsed" : undefined;
}

/** Formats the rest of a reply window, in hours even if it is longer than a day. @param {number} ms */
function windowText(ms) {
  return t("windowLeft", {
    time: ms < 86_400_000 ? duration(ms) : number(Math.floor(ms / 3_600_000), { style: "unit", unit: "hour" }),
  });
}

/** The channel that replies go to, with its health and limits. @param {{delivery?: Delivery}} props */
export function ReplyLimits({ delivery }) {
  const route = externalRoute(delivery);
  if (!delivery || !route) return null;
  const { health, repliesLeft, windowEndsWallMs } = delivery;
  const [isUp, leftMs] = [health === "CHANNEL_HEALTH_UP", windowLeftMs(delivery)];
  return html`<div class="reply-limits" role="group" aria-label=${t("channel")}>
    <span class="badge ${isUp ? "outline" : isOut(health) ? "bad" : "warn"}" title=${stripBidiControls(route.address)}>
      ${isUp ? html`<span class="dot ok" />` : icon("triangle-alert")}
      <span class="clip">${routeName(route)}</span> <span class=${isUp ? "sr" : ""}>${t(health)}</span>
    </span>
    ${
      !!leftMs &&
      html` <span class="badge ${leftMs < WINDOW_WARN_MS ? "warn" : ""}" title=${t("windowEnds", { time: dateTime(windowEndsWallMs) })}>
        ${icon("timer")}${windowText(leftMs)}
      </span>`
    }
    ${
      repliesLeft !== undefined &&
      leftMs !== 0 &&
      html` <span class="badge ${repliesLeft <= 1 ? "warn" : ""}">
        ${t("repliesLeft", { count: repliesLeft })}
      </span>`
    }
  </div>`;
}

/**
 * Warns that replies do not reach the customer, with a button for each of the `remedies`.
 * @param {{query: DeliveryQuery, items: api.TranscriptItem[], remedies?: import("../components/menu.js").MenuItem[]}} props
 */
export function ChannelWarning({ query: { data: delivery, error }, items, remedies = [] }) {
  const problem = obstacle(delivery);
  if (!delivery || !problem) {
    return error
      ? html`<div class="banner channel-warning neutral" role="status">${icon("info")}<p>${t("deliveryUnknown")}</p></div>`
      : null;
  }
  const [isOutage, count] = [isOut(delivery.health), pendingReplies(items, delivery)];
  const consequence = !isOutage
    ? t("untilCustomerWrites")
    : count > 0
      ? t("repliesWait", { count })
      : t("repliesWillWait");
  return html`<div class="banner channel-warning ${isOutage ? "bad" : "warn"}">
    ${icon(isOutage ? "unplug" : "timer")}
    <p class="grow wrap" role="alert"><strong>${t(problem, { channel: routeName(delivery.route) })}</strong> ${consequence}</p>
    ${remedies.map(({ label, onSelect }) => html`<button type="button" class="btn small" onClick=${onSelect}>${label}</button>`)}
  </div>`;
}
