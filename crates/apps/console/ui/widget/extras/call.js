// Asks whether a chat with an agent can become a call, and loads `widget/call` if it can.
//
// It asks when the chat's state or agent changes, and after a call. It never polls.

import { connection } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html, signal } from "../../lib/preact.js";

const callParts = signal(/** @type {typeof import("../call/index.js") | undefined} */ (undefined));

/** Outside the chat view, only a call in progress is shown. @param {{session: import("../session.js").Session, isInChat?: boolean}} props */
export function Call({ session, isInChat }) {
  const { id, summary, agent } = session.conversation;
  const parts = callParts.value;
  const isCalling = !!parts?.isCalling(session);
  const state = summary.value?.state ?? "";
  const shouldAsk = !!isInChat && !isCalling && /ACTIVE|ON_HOLD/.test(state);
  const { data: offer } = useQuery(
    async (signal) => {
      if (!shouldAsk) return undefined;
      const found = await connection.call("CallService/GetWebCall", { conversationId: id.peek() }, { signal });
      if (!found.available) return undefined;
      callParts.value ??= await import("../call/index.js").catch(() => undefined);
      return found;
    },
    [shouldAsk, id.value, state, agent.value],
  );
  return parts && (isInChat || isCalling) ? html`<${parts.CallBar} session=${session} offer=${offer} />` : null;
}
