// Lets a verified visitor continue a conversation that has moved here from another channel.

import { connection, newId } from "../../../lib/api/connection.js";
import { useAction, useQuery } from "../../../lib/hooks.js";
import { html } from "../../../lib/preact.js";
import { options } from "../../host.js";
import { Problem } from "../../parts.js";
import { identify, session } from "../../session.js";
import { t } from "../messages.js";
import { notices } from "../notices.js";
import { extraIcon, useIsVisible } from "../parts.js";
import { startResumedSession } from "./resumed.js";

/** @typedef {import("../../session.js").Session} Session */

const REFRESH_MS = 10_000;

/** @param {AbortSignal} signal */
const find = (signal) => connection.call("DeliveryService/FindMovedConversation", { requestId: newId() }, { signal });

/** Switches to the moved conversation, and back to the visitor's own session when they start a new chat. @param {Session} own */
async function continueMoved({ signal }) {
  // The token that the card was shown for may have expired or been used.
  const { token } = await find(signal);
  if (!token) return;
  const access = await connection.call(
    "DeliveryService/RedeemResumeLink",
    { requestId: newId(), token },
    { signal, anonymous: true },
  );
  if (signal.aborted) return;
  const resumed = startResumedSession(access);
  const unsubscribe = resumed.conversation.id.subscribe((id) => {
    if (id) return;
    resumed.stop();
    session.value = undefined;
    void identify(options.peek().identity ?? "");
  });
  resumed.signal.addEventListener("abort", unsubscribe);
}

/** @param {{session: Session}} props */
export function Moved({ session: own }) {
  const [action, isVisible] = [useAction(), useIsVisible()];
  const moved = useQuery(
    async (signal) => (isVisible ? find(signal) : undefined),
    [isVisible, notices.value.length],
    REFRESH_MS,
  );
  if (!moved.data?.token) return null;
  return html`<div class="box lift stack moved">
    <p class="row wrap" role="status">
      <span class="tile accent">${extraIcon("arrow-right-left")}</span><b>${t("moved", { channel: moved.data.fromDisplayName })}</b>
    </p>
    ${action.error && html`<${Problem} text=${t("actionFailed")} />`}
    <button type="button" class="btn big primary" aria-busy=${action.busy} onClick=${() => action.run(() => continueMoved(own)).then(moved.reload)}>
      ${t("continueHere")}
    </button>
  </div>`;
}
