// A customer's contacts that their list of tickets lacks: those that never became a ticket, such as an abandoned call,
// and those whose ticket the user does not see.

import { allPages } from "../components/list.js";
import { hasRole } from "../app/session.js";
import { Dialog } from "../components/dialog.js";
import { ExportButton } from "../components/export.js";
import { Empty, PartialBanner, whenLoaded, tokenAfter } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { Transcript } from "../components/transcript/transcript.js";
import { channelName, channelTile } from "../inbox/channels/channels.js";
import { conversationSheet } from "../inbox/conversation/export.js";
import { t as conversations } from "../inbox/conversation/messages.js";
import { Section, sectionBody } from "../inbox/conversation/section.js";
import { Score, StateBadge } from "../inbox/conversation/summary.js";
import { itemPath } from "../inbox/paths.js";
import { customerTicketsRequest } from "../inbox/ticket/customer.js";
import { offerKind } from "../inbox/voice/model.js";
import { connection } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { accountName, agentName, queueName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";

/** `current` is a conversation of this customer that the user has open. It gives an agent access to the others. */
/** @typedef {{customer: customers.Customer, current?: api.ConversationSummary}} Context */
/** @typedef {Context & {past: api.ConversationSummary}} PastProps */

const ROWS_STEP = 5;
/** A ticket names only this many of its conversations, the latest. */
const LINKED_MAX = 20;

/** @param {api.ConversationSummary} conversation */
const openedAt = ({ openedWallMs }) => dateTime(openedWallMs, { year: "numeric" });

/** @param {api.ConversationSummary} past @param {tickets.Ticket} ticket */
function belongsTo({ conversationId, account, customer, openedWallMs }, ticket) {
  if (ticket.conversationIds.includes(conversationId)) return true;
  const mayBeForgotten =
    ticket.conversationIds.length >= LINKED_MAX && ticket.account === account && ticket.customer === customer;
  return mayBeForgotten && Number(openedWallMs) < Number(ticket.updatedWallMs);
}

/** Returns all of a customer's conversations, and as `others` those without a visible ticket. @param {customers.Customer} customer */
export function useHistory({ customerId, identities }) {
  const filters = identities.map(({ account, address }) => ({ account, customer: address }));
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const [history, ...lists] = await Promise.all([
      connection.call("CustomerService/ListCustomerConversations", { customerId }, { signal }),
      ...filters.map((filter) =>
        connection.call("TicketService/ListTickets", customerTicketsRequest(filter), { signal }),
      ),
    ]);
    const listed = lists.flatMap((list) => list.tickets);
    // A consultation between colleagues is part of the customer's call.
    const all = history.conversations.filter((past) => offerKind(past) !== "consultation");
    const others = all.filter((past) => !listed.some((ticket) => belongsTo(past, ticket)));
    return { conversations: all, others, missingCells: history.missingCells, hasMore: !!tokenAfter(history, true) };
  }
  return useQuery(load, [customerId, filters]);
}

/** What an agent may read of another identity's conversation: the messages, without internal notes. @param {PastProps} props */
function SharedTranscript({ customer: { customerId }, current, past }) {
  const { conversationId } = past;
  const query = useQuery(
    async (signal) => {
      const request = { customerId, conversationId, currentConversationId: current?.conversationId };
      const pages = await allPages((pageToken) =>
        connection.call("CustomerService/GetCustomerTranscript", { ...request, pageToken }, { signal }),
      );
      return pages.flatMap((page) => page.items);
    },
    [conversationId],
  );
  return query.error?.reason === "PERMISSION_DENIED"
    ? html`<${Locked} />`
    : whenLoaded(query, (items) => html`<${Transcript} conversation=${past} items=${items} notes=${[]} />`);
}

function Locked() {
  return html`<${Empty} icon="lock" tone="neutral" title=${t("transcriptLocked")} text=${t("transcriptLockedText")} />`;
}

/** @param {PastProps & {onClose: () => void}} props */
function PastDialog({ onClose, ...props }) {
  const { past, current } = props;
  const facts = [channelName(past.account), queueName(past.queue), agentName(past.agent)];
  return html`<${Dialog} wide title=${conversations("conversationOf", { date: openedAt(past) })}
    description=${facts.filter(Boolean).join(" · ")} onClose=${onClose}>
    <div class="profile-transcript">${current ? html`<${SharedTranscript} ...${props} />` : html`<${Locked} />`}</div>
  <//>`;
}

/** @param {Context & {history: ReturnType<typeof useHistory>}} props */
export function ContactList({ history, ...context }) {
  const { current } = context;
  const [limit, setLimit] = useState(ROWS_STEP);
  const [opened, setOpened] = useState(/** @type {api.ConversationSummary | undefined} */ (undefined));
  const { others = [], missingCells = [], hasMore = false } = history.data ?? {};
  const rows = others.filter(({ conversationId }) => conversationId !== current?.conversationId);
  /** @param {api.ConversationSummary} past */
  function row(past) {
    const facts = [channelName(past.account) || accountName(past.account), past.topics[0], agentName(past.agent)];
    const content = html`${channelTile(past.account)}
      <span class="grow">
        <span class="clip medium">${openedAt(past)}</span>
        <span class="clip muted sm">${plain(facts.filter(Boolean).join(" · "))}</span>
      </span>
      ${past.score > 0 ? html`<${Score} score=${past.score} />` : html`<${StateBadge} conversation=${past} />`}`;
    const isSameIdentity = past.account === current?.account && past.customer === current.customer;
    return html`<li key=${past.conversationId}>${
      hasRole("ROLE_SUPERVISOR") || isSameIdentity
        ? html`<a class="row" href=${itemPath(past.conversationId)}>${content}</a>`
        : html`<button type="button" class="row" onClick=${() => setOpened(past)}>${content}</button>`
    }</li>`;
  }
  const loadSheet = () => ({ ...conversationSheet({ rows, missingCells }), isTruncated: hasMore });
  return html`<${Section} title=${t("history")} aside=${rows.length > 0 && html`<${ExportButton} name=${t("history")} load=${loadSheet} />`}>
    ${sectionBody(
      history,
      () => html`<${PartialBanner} cells=${missingCells} />
        ${rows.length > 0 && html`<ul class="profile-list">${rows.slice(0, limit).map(row)}</ul>`}
        ${rows.length + missingCells.length === 0 && html`<p class="muted sm">${t("noHistory")}</p>`}
        ${rows.length > limit && html`<button type="button" class="btn small" onClick=${() => setLimit(limit + ROWS_STEP)}>${t("showMore")}</button>`}`,
    )}
    ${opened && html`<${PastDialog} ...${context} past=${opened} onClose=${() => setOpened(undefined)} />`}
  <//>`;
}

/** @param {Context} props */
export function OtherContacts(props) {
  return html`<${ContactList} ...${props} history=${useHistory(props.customer)} />`;
}
