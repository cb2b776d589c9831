// The number or the address that a customer left instead of waiting.

import { icon } from "../components/icon.js";
import { plain } from "../components/text.js";
import { connection } from "../lib/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "./channel-messages.js";

/** A customer can replace their number. */
const POLL_MS = 15_000;

/** Shows nothing if the conversation has no callback. @param {{conversation: api.ConversationSummary}} props */
export function CallbackCard({ conversation: { conversationId, asynchronous } }) {
  const { data } = useQuery(
    async (signal) =>
      asynchronous ? connection.call("CallbackService/GetCallback", { conversationId }, { signal }) : undefined,
    [conversationId, asynchronous],
    asynchronous ? POLL_MS : 0,
  );
  if (!data?.callback) return null;
  const { phone, email, requestedWallMs } = data.callback;
  return html`<div class="callback-card" role="group" aria-label=${t("callback")}>
    <span class="tile accent">${icon(phone ? "phone" : "mail")}</span>
    <div class="grow">
      <p class="medium">${t(phone ? "callbackText" : "leftMessageText")}</p>
      <p class="muted sm wrap">${email && html`${plain(email)} · `}${t("askedAt", { time: dateTime(requestedWallMs) })}</p>
    </div>
    <span class="badge warn">${t("notVerified")}</span>
    ${phone && html`<a class="btn num" dir="ltr" href="tel:${phone.replace(/[^+\d]/g, "")}">${icon("phone")}${plain(phone)}</a>`}
  </div>`;
}
