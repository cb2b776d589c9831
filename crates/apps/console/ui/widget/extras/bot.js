// The bot's choices as buttons, and the button that asks for a person. It loads only where a bot answers.

import { connection } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { stripBidiControls, translator } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { isFromCustomer } from "../conversation.js";
import { icon } from "../parts.js";

/** @typedef {{session: import("../session.js").Session}} Props */

/** The lines at the end of a bot's message that list its choices on channels without buttons. */
const CHOICE_LINES = /\n(\n\[[\d-]\] [^\n]*)+$/;

// The text `person` must be the same as `server.bots.person`, which every bot recognizes.
const t = translator("widget", "bot");

/** @param {string} text */
export const withoutChoices = (text) => text.replace(CHOICE_LINES, "");

/** Sends a text, and moves the focus from its button, which disappears. @param {Props["session"]} session @param {string} text */
function send(session, text) {
  session.outbox.add(text, []);
  const thread = /** @type {HTMLElement | null} */ (document.querySelector(".thread"));
  thread?.focus();
  thread?.scrollTo(0, 0);
}

/** Shows the choices of the latest message, or that the bot is working on its answer. @param {Props} props */
export function BotChoices({ session }) {
  const { conversation, outbox } = session;
  const [conversationId, last] = [conversation.id.value, conversation.items.value.findLast((item) => item.message)];
  const isAnswered = !!last && !isFromCustomer(last) && outbox.entries.value.length === 0;
  const { data } = useQuery(
    async (signal) => {
      if (!isAnswered) return undefined;
      return {
        sequence: last.sequence,
        ...(await connection.call("BotService/GetBotChoices", { conversationId }, { signal })),
      };
    },
    [conversationId, last?.sequence, isAnswered],
  );
  if (!isAnswered) return html`<div class="msg" aria-hidden="true"><p class="bubble typing"><i /><i /><i /></p></div>`;
  if (data?.sequence !== last.sequence || data.choices.length === 0) return null;
  return html`<div class="bot-choices" role="group" aria-label=${t("choices")}>
    ${data.choices.map(
      (label) => html`<button type="button" class="btn" dir="auto" onClick=${() => send(session, label)}>
        ${stripBidiControls(label)}
      </button>`,
    )}
  </div>`;
}

/** @param {Props} props */
export function PersonButton({ session }) {
  return html`<button type="button" class="btn small ghost person" onClick=${() => send(session, t("person"))}>
    ${icon("headset", "s")}${t("person")}
  </button>`;
}
