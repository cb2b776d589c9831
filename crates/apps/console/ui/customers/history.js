// A customer's conversations on all channels and at all sites, each of which opens read-only in a dialog.

import { hasRole } from "../app/session.js";
import { TranslatedTranscript } from "../assist/translation.js";
import { Dialog } from "../components/dialog.js";
import { Empty, PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { Transcript } from "../components/transcript.js";
import { t as conversations } from "../conversations/messages.js";
import { useTranscript, withReplies } from "../conversations/reader.js";
import { Section, sectionBody } from "../conversations/section.js";
import { Score, StateBadge, hasEnded } from "../conversations/summary.js";
import { channelName, channelTile } from "../inbox/channels.js";
import { itemPath } from "../inbox/paths.js";
import { offerKind } from "../inbox/voice/model.js";
import { connection } from "../lib/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { accountName, agentName, queueName, siteName } from "../lib/names.js";
import { html, signal, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { profilePath } from "./summary.js";

/** `current` is a conversation of this customer that the user has open. It gives an agent access to the others. */
/** @typedef {{customer: customers.Customer, current?: api.ConversationSummary}} Context */
/** @typedef {Context & {past: api.ConversationSummary}} PastProps */

/** How many conversations the panel beside a conversation lists. */
const PANEL_ROWS = 5;

/** @param {api.ConversationSummary} conversation */
const openedAt = ({ openedWallMs }) => dateTime(openedWallMs, { year: "numeric" });

/** @param {customers.Customer} customer */
export function useHistory({ customerId, identities }) {
  /** A consultation between colleagues is part of the customer's call. @param {AbortSignal} signal */
  async function load(signal) {
    const history = await connection.call("CustomerService/ListCustomerConversations", { customerId }, { signal });
    return { ...history, conversations: history.conversations.filter((past) => offerKind(past) !== "consultation") };
  }
  return useQuery(load, [customerId, identities.map(({ account, address }) => [account, address])]);
}

/** @param {PastProps & {entries?: tickets.TicketEntry[]}} props */
function FullTranscript({ past, entries }) {
  return whenLoaded(
    useTranscript(past.conversationId),
    (reading) =>
      html`<${TranslatedTranscript} conversation=${past} items=${withReplies(reading, entries)} notes=${reading.notes} />`,
  );
}

/** What an agent may read of another identity's conversation: the messages, without internal notes. @param {PastProps} props */
function SharedTranscript({ customer: { customerId }, current, past }) {
  const { conversationId } = past;
  const query = useQuery(
    async (signal) => {
      const request = { customerId, conversationId, currentConversationId: current?.conversationId };
      const items = /** @type {api.TranscriptItem[]} */ ([]);
      for (let hasMore = true; hasMore; ) {
        const afterSequence = items.at(-1)?.sequence ?? 0;
        const page = await connection.call(
          "CustomerService/GetCustomerTranscript",
          { ...request, afterSequence },
          { signal },
        );
        items.push(...page.items);
        hasMore = page.hasMore;
      }
      return items;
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

/** Links to a conversation's ticket, if it has one that the user may see. @param {{ticket?: tickets.Ticket, onClick: () => void}} props */
function TicketLink({ ticket, onClick }) {
  if (!ticket) return null;
  return html`<a class="link clip" href=${itemPath(ticket.ticketId)} onClick=${onClick}>${t("openTicket", { subject: ticket.subject })}</a>`;
}

/** @param {PastProps & {onClose: () => void}} props */
function PastDialog({ onClose, ...props }) {
  const { past, current } = props;
  const request = { conversationId: past.conversationId };
  const page = useQuery((signal) => connection.call("TicketService/GetTicket", request, { signal }), [request]).data;
  const isSameIdentity = past.account === current?.account && past.customer === current.customer;
  const View = hasRole("ROLE_SUPERVISOR") || isSameIdentity ? FullTranscript : current ? SharedTranscript : Locked;
  const description = [channelName(past.account), queueName(past.queue), agentName(past.agent)]
    .filter(Boolean)
    .join(" · ");
  return html`<${Dialog} wide title=${conversations("conversationOf", { date: openedAt(past) })} description=${description}
    onClose=${onClose}>
    <${TicketLink} ticket=${page?.ticket} onClick=${onClose} />
    <div class="profile-transcript"><${View} ...${props} entries=${page?.entries} /></div>
  <//>`;
}

/** @param {Context & {rows: api.ConversationSummary[]}} props */
export function HistoryList({ rows, ...context }) {
  const [opened, setOpened] = useState(/** @type {api.ConversationSummary | undefined} */ (undefined));
  const hasSeveralSites = new Set(connection.info.value?.endpoints.map(({ site }) => site)).size > 1;
  /** @param {api.ConversationSummary} past */
  function row(past) {
    const facts = [
      channelName(past.account) || accountName(past.account),
      past.topics[0],
      agentName(past.agent),
      hasSeveralSites && siteName(past.site),
    ];
    return html`<li key=${past.conversationId}><button type="button" class="row" onClick=${() => setOpened(past)}>
      ${channelTile(past.account)}
      <span class="grow">
        <span class="clip medium">${openedAt(past)}</span>
        <span class="clip muted sm">${plain(facts.filter(Boolean).join(" · "))}</span>
      </span>
      ${hasEnded(past) ? html`<${Score} score=${past.score} />` : html`<${StateBadge} conversation=${past} />`}
    </button></li>`;
  }
  return html`<ul class="profile-list">${rows.map(row)}</ul>
    ${opened && html`<${PastDialog} ...${context} past=${opened} onClose=${() => setOpened(undefined)} />`}`;
}

/** True once the user has asked for the earlier conversations, which then stay shown from one thread to the next. */
const isRequested = signal(false);

/**
 * The latest conversations apart from the current one. `exceptIds` names those of the ticket, if the user has only that
 * open. Listing them asks every site, so with `isOnDemand` they wait for a click.
 * @param {Context & {exceptIds?: (string | undefined)[], isOnDemand?: boolean}} props
 */
export function EarlierConversations({ isOnDemand, ...props }) {
  if (!isOnDemand || isRequested.value) return html`<${EarlierList} ...${props} />`;
  const show = html`<button type="button" class="btn small" onClick=${() => (isRequested.value = true)}>${t("showEarlier")}</button>`;
  return html`<${Section} title=${conversations("earlier")}><p>${show}</p><//>`;
}

/** @param {Context & {exceptIds?: (string | undefined)[]}} props */
function EarlierList({ customer, current, exceptIds = [current?.conversationId] }) {
  const query = useHistory(customer);
  const rows = query.data?.conversations.filter(({ conversationId }) => !exceptIds.includes(conversationId)) ?? [];
  const all =
    rows.length > 0 &&
    html`<a class="link sm" href=${profilePath(customer.customerId)}>${t("allOf", { count: rows.length })}</a>`;
  return html`<${Section} title=${conversations("earlier")} aside=${all}>
    ${sectionBody(
      query,
      ({ missingCells }) => html`<${PartialBanner} cells=${missingCells} />
        ${
          rows.length > 0
            ? html`<${HistoryList} rows=${rows.slice(0, PANEL_ROWS)} customer=${customer} current=${current} />`
            : missingCells.length === 0 && html`<p class="muted sm">${conversations("noEarlier")}</p>`
        }`,
    )}
  <//>`;
}
