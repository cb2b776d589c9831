// What a customer can do besides chatting here: continue a conversation that has moved, or stop waiting.

import { html } from "../../../lib/preact.js";
import { options } from "../../host.js";
import { preChat, widget } from "../../parts.js";
import { Callback } from "./callback.js";
import { Moved } from "./moved.js";
import { notices } from "../notices.js";

/**
 * Only the home view sets `onOpened`, which is called when a request has opened a conversation.
 * @param {{session: import("../../session.js").Session, onOpened?: () => void}} props
 */
export function Offers({ session, onOpened }) {
  const { conversation, outbox } = session;
  const conversationId = conversation.id.value;
  if (session.isResumed) return null;
  if (conversation.isWaiting.value)
    return html`<${Callback} key=${conversationId} session=${session} conversationId=${conversationId} />`;
  if ((conversationId && !conversation.hasEnded.value) || outbox.entries.value.length > 0) return null;
  // Asking for the offer creates a visitor, so the widget asks only if it has a reason.
  const hasReason =
    widget.value?.availability === "AVAILABILITY_CLOSED" || notices.value.some((notice) => notice.offerCallback);
  return html`${options.value.identity && html`<${Moved} session=${session} />`}
    ${onOpened && session.needsForm.value && preChat.value && html`<${preChat.value.Again} session=${session} />`}
    ${
      !preChat.value?.isDue(session) &&
      (onOpened || !(conversationId || conversation.ticketId.value)) &&
      html`<${Callback} session=${session} conversationId="" isIdle=${!hasReason} onOpened=${onOpened} />`
    }`;
}
