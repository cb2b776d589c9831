// The number that a customer left instead of waiting.

import { icon } from "../../components/icon.js";
import { plain } from "../../components/text/text.js";
import { connection } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useChange, useQuery } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { t } from "./channel-messages.js";
import { calleeOf, canDial } from "../voice/actions.js";
import { CallBackButton } from "../voice/cards.js";

/** Returns the callback of the latest conversation that has one. @param {string[]} ids Oldest first. @param {AbortSignal} signal */
async function findCallback(ids, signal) {
  for (const conversationId of ids.toReversed()) {
    // An earlier conversation may have expired, or have been a colleague's.
    const found = await connection.call("CallbackService/GetCallback", { conversationId }, { signal }).catch(() => {});
    if (found?.callback) return found.callback;
  }
  return undefined;
}

/**
 * Shows nothing if neither the conversation nor one of its ticket's `earlierIds` has a callback. A customer can replace
 * their number, so it is read again when `version` changes. With the open `item`, the softphone can call it.
 * @param {{conversationId: string, earlierIds?: string[], version: number, item?: import("../ticket/page.js").Item}} props
 */
export function CallbackCard({ conversationId, earlierIds = [], version, item }) {
  const ids = [...earlierIds.filter((id) => id !== conversationId), conversationId];
  const { data, reload } = useQuery((signal) => findCallback(ids, signal), ids);
  useChange(version, reload);
  if (!data) return null;
  const { phone, requestedWallMs } = data;
  return html`<div class="callback-card" role="group" aria-label=${t("callback")}>
    <span class="tile accent">${icon("phone")}</span>
    <div class="grow">
      <p class="medium">${t("callbackText")}</p>
      <p class="muted sm wrap">${t("askedAt", { time: dateTime(requestedWallMs) })}</p>
    </div>
    <span class="badge warn">${t("notVerified")}</span>
    <a class="btn num" dir="ltr" href="tel:${phone.replace(/[^+\d]/g, "")}">${icon("phone")}${plain(phone)}</a>
    ${item && canDial() && html`<${CallBackButton} callee=${{ ...calleeOf(item), number: phone }} />`}
  </div>`;
}
