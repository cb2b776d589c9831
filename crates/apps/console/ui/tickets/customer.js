// A customer's tickets, beside a conversation and on their profile.

import { t as app } from "../app/messages.js";
import { icon } from "../components/icon.js";
import { PartialBanner } from "../components/states.js";
import { Section, sectionBody } from "../conversations/section.js";
import { connection } from "../lib/connection.js";
import { html, useState } from "../lib/preact.js";
import { CreateDialog } from "./create.js";
import { catalog, refreshCatalog, useLiveQuery } from "./data.js";
import { TicketLinks } from "./labels.js";
import { t } from "./messages.js";

const POLL_MS = 15_000;
const ROWS_STEP = 5;

/** Lists the tickets that match any of some filters, most recently updated first. @param {Input<tickets.TicketFilter>[]} filters @param {AbortSignal} signal */
async function listAll(filters, signal) {
  const pages = await Promise.all(
    filters.map((filter) => connection.call("TicketService/ListTickets", { filter, pageSize: 100 }, { signal })),
  );
  const rows = pages.flatMap((page) => page.tickets).sort((a, b) => Number(b.updatedWallMs) - Number(a.updatedWallMs));
  // Without the settings, a row shows its department's key.
  if (rows.length > 0 && !catalog.peek()) await refreshCatalog(signal).catch(() => {});
  return { rows, missingCells: [...new Set(pages.flatMap((page) => page.missingCells))] };
}

/** A new ticket is linked to the conversation, if there is one. @param {{conversationId?: string, profile?: customers.Customer}} props */
export function CustomerTickets({ conversationId, profile }) {
  const [[isCreating, setCreating], [limit, setLimit]] = [useState(false), useState(ROWS_STEP)];
  const filters = conversationId
    ? [{ conversationId }]
    : (profile?.identities ?? []).map(({ account, address }) => ({ account, customer: address }));
  const query = useLiveQuery((signal) => listAll(filters, signal), [filters], POLL_MS);
  const create =
    filters.length > 0 &&
    html`<button type="button" class="btn small" onClick=${() => setCreating(true)}>
      ${icon("plus")}${t("createTicket")}
    </button>`;
  return html`<${Section} title=${app("tickets")} aside=${create}>
    ${sectionBody(
      query,
      ({ rows, missingCells }) => html`<${PartialBanner} cells=${missingCells} />
        ${rows.length > 0 ? html`<${TicketLinks} rows=${rows.slice(0, limit)} />` : missingCells.length === 0 && html`<p class="muted sm">${t("noTickets")}</p>`}
        ${rows.length > limit && html`<button type="button" class="btn small" onClick=${() => setLimit(limit + ROWS_STEP)}>${t("moreTickets")}</button>`}`,
    )}
    ${isCreating && html`<${CreateDialog} conversationId=${conversationId} profile=${profile} onClose=${() => setCreating(false)} />`}
  <//>`;
}
