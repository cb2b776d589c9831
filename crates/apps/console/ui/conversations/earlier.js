// The customer's earlier conversations, each of which opens read-only in a dialog.

import { hasRole } from "../app/session.js";
import { Dialog } from "../components/dialog.js";
import { icon } from "../components/icon.js";
import { whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { Transcript } from "../components/transcript.js";
import { connection } from "../lib/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { useTranscript } from "./reader.js";
import { Section, sectionBody } from "./section.js";
import { Score } from "./summary.js";

/** @param {api.ConversationSummary} conversation */
const openedAt = ({ openedWallMs }) => dateTime(openedWallMs, { year: "numeric" });

/** @param {{conversation: api.ConversationSummary, onClose: () => void}} props */
function EarlierDialog({ conversation, onClose }) {
  const { conversationId, queue, agent } = conversation;
  const query = useTranscript(conversationId);
  const description = [conversationId, queue, agent].filter(Boolean).join(" · ");
  return html`<${Dialog} wide title=${t("conversationOf", { date: openedAt(conversation) })} description=${description} onClose=${onClose}>
    <div class="earlier-transcript">
      ${whenLoaded(query, ({ items, notes }) => html`<${Transcript} conversation=${conversation} items=${items} notes=${notes} />`)}
    </div>
  <//>`;
}

/** @param {{conversation: api.ConversationSummary}} props */
export function EarlierConversations({ conversation: { conversationId, customer, account } }) {
  const load = (/** @type {AbortSignal} */ signal) => connection.call("AgentService/ListEarlierConversations", { conversationId }, { signal });
  const query = useQuery(load, [conversationId]);
  const [opened, setOpened] = useState(/** @type {api.ConversationSummary | undefined} */ (undefined));
  // A mention or a consultation does not give access to the customer's other conversations.
  if (query.error?.reason === "CONVERSATION_NOT_FOUND") return null;
  const canSearch = hasRole("ROLE_SUPERVISOR") && !!query.data?.conversations.length;
  const search = `/conversations/${conversationId}?${new URLSearchParams({ view: "ended", customer, account })}`;
  /** @param {api.ConversationSummary} earlier */
  const row = (earlier) => html`<button type="button" key=${earlier.conversationId} class="row wide past" onClick=${() => setOpened(earlier)}>
    <span class="tile neutral">${icon("message-circle")}</span>
    <span class="grow">
      <span class="clip medium">${openedAt(earlier)}</span>
      <span class="clip muted sm">${plain([earlier.topics[0], earlier.queue, earlier.agent].filter(Boolean).join(" · "))}</span>
    </span>
    <${Score} score=${earlier.score} />
  </button>`;
  return html`<${Section} title=${t("earlier")} aside=${canSearch && html`<a class="link sm" href=${search}>${t("showAll")}</a>`}>
      ${sectionBody(query, ({ conversations }) => (conversations.length > 0 ? conversations.map(row) : html`<p class="muted sm">${t("noEarlier")}</p>`))}
    <//>
    ${opened && html`<${EarlierDialog} conversation=${opened} onClose=${() => setOpened(undefined)} />`}`;
}
