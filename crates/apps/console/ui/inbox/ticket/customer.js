// A customer's tickets, beside a conversation and on their profile.

import { ExportButton, readAllRows } from "../../components/export.js";
import { icon } from "../../components/icon.js";
import { PartialBanner } from "../../components/states.js";
import { Section, sectionBody } from "../conversation/section.js";
import { connection } from "../../lib/api/connection.js";
import { html, useState } from "../../lib/preact.js";
import { toTicketSheet } from "../list/export.js";
import { useReads } from "../thread/reads.js";
import { CreateDialog } from "./create.js";
import { useLiveQuery } from "./data.js";
import { Fold } from "./fold.js";
import { TicketLinks, isActive } from "./labels.js";
import { t } from "./messages.js";

const ROWS_STEP = 5;

/** @param {Input<tickets.TicketFilter>} filter @returns {Input<tickets.ListTicketsRequest>} */
export const customerTicketsRequest = (filter) => ({ filter, pageSize: 100, order: "TICKET_ORDER_INBOX" });

/** Joins several lists, most recently updated first. @param {tickets.ListTicketsResponse[]} pages */
function join(pages) {
  const all = pages.flatMap((page) => page.tickets);
  // A merged ticket is the same request as the one in which it continues.
  const requests = all.filter(({ mergedInto }) => !all.some(({ ticketId }) => ticketId === mergedInto));
  const rows = requests.sort((a, b) => Number(b.updatedWallMs) - Number(a.updatedWallMs));
  return { rows, missingCells: [...new Set(pages.flatMap((page) => page.missingCells))] };
}

/** Returns every ticket that matches any of some filters, for a CSV file. @param {Input<tickets.TicketFilter>[]} filters */
async function loadSheet(filters) {
  /** @param {Input<tickets.TicketFilter>} filter */
  const read = (filter) =>
    readAllRows(
      (pageToken) => connection.call("TicketService/ListTickets", { filter, pageSize: 100, pageToken }),
      (page) => page.tickets,
    );
  const parts = await Promise.all(filters.map(read));
  return toTicketSheet({
    rows: parts.flatMap((part) => part.rows),
    missingCells: parts.flatMap((part) => part.missingCells ?? []),
  });
}

/** @typedef {{conversation?: api.ConversationSummary, profile?: customers.Customer, exceptId?: string}} Props */

/** Returns the customer's identities, and the filters that find their tickets. @param {Props} props */
function scopeOf({ conversation, profile }) {
  const identities = (profile?.identities ?? []).map(({ account, address }) => ({ account, customer: address }));
  if (!conversation) return { identities, filters: identities };
  const others = identities.filter(
    ({ account, customer }) => account !== conversation.account || customer !== conversation.customer,
  );
  return {
    identities: [conversation, ...others],
    filters: [{ conversationId: conversation.conversationId }, ...others],
  };
}

/** The list as a section of the details. Its summary comes from what the thread has read already. @param {Props} props */
export function FoldedTickets(props) {
  const { latest } = useReads();
  const others = scopeOf(props)
    .filters.flatMap((filter) => latest("TicketService/ListTickets", customerTicketsRequest(filter))?.tickets ?? [])
    .filter(({ ticketId }) => ticketId !== props.exceptId);
  const active = others.filter(isActive).length;
  const summary =
    active > 0 ? html`<span class="badge accent">${t("unresolvedCount", { number: active })}</span>` : others.length;
  return html`<${Fold} id="tickets" title=${t("tickets")} summary=${summary}><${CustomerTickets} ...${props} /><//>`;
}

/**
 * Lists the tickets of a conversation's customer or of a profile, except the open one. A new ticket is linked to the
 * conversation, if there is one.
 * @param {Props} props
 */
export function CustomerTickets({ conversation, profile, exceptId }) {
  const [isCreating, setCreating] = useState(false);
  const [limit, setLimit] = useState(ROWS_STEP);
  const conversationId = conversation?.conversationId;
  const { identities, filters } = scopeOf({ conversation, profile });
  const { read, latest } = useReads();
  const requests = filters.map(customerTicketsRequest);
  const live = useLiveQuery(
    async () => join(await Promise.all(requests.map((request) => read("TicketService/ListTickets", request)))),
    [filters],
    { customers: identities.map(({ customer }) => customer) },
    ({ ticketId, ticket }, listed) =>
      ticketId !== exceptId &&
      (listed?.rows.some((row) => row.ticketId === ticketId) ||
        identities.some(({ account, customer }) => account === ticket?.account && customer === ticket.customer)),
  );
  const kept = requests.flatMap((request) => latest("TicketService/ListTickets", request) ?? []);
  const query = { ...live, data: live.data ?? (kept.length > 0 ? join(kept) : undefined) };
  const rows = query.data?.rows.filter(({ ticketId }) => ticketId !== exceptId) ?? [];
  const create =
    filters.length > 0 &&
    html`<button type="button" class="btn small" onClick=${() => setCreating(true)}>
      ${icon("plus")}${t("createTicket")}
    </button>`;
  const exporting =
    !conversation && rows.length > 0 && html`<${ExportButton} name=${t("tickets")} load=${() => loadSheet(filters)} />`;
  return html`<${Section} title=${t("tickets")} aside=${html`${exporting}${create}`}>
    ${sectionBody(
      query,
      ({ missingCells }) => html`<${PartialBanner} cells=${missingCells} />
        ${rows.length > 0 ? html`<${TicketLinks} rows=${rows.slice(0, limit)} />` : missingCells.length === 0 && html`<p class="muted sm">${t(exceptId ? "noOtherTickets" : "noTickets")}</p>`}
        ${rows.length > limit && html`<button type="button" class="btn small" onClick=${() => setLimit(limit + ROWS_STEP)}>${t("moreTickets")}</button>`}`,
    )}
    ${isCreating && html`<${CreateDialog} conversationId=${conversationId} profile=${conversation ? undefined : profile} variables=${conversation} onClose=${() => setCreating(false)} />`}
  <//>`;
}
