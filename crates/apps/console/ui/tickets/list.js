// The table of a view or a search, with the selection for bulk actions.

import { hasRole } from "../app/session.js";
import { icon } from "../components/icon.js";
import { usePages } from "../components/list.js";
import { Menu } from "../components/menu.js";
import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { connection, sleep } from "../lib/connection.js";
import { dateTime } from "../lib/format.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { BulkActions } from "./bulk.js";
import { useReloadAfterWrites } from "./data.js";
import {
  SlaBadge,
  customerOf,
  isClosed,
  marks,
  nameIn,
  stateBadge,
  ticketPath,
  urgentTarget,
  viewName,
} from "./labels.js";
import { t } from "./messages.js";
import { deleteView, editView } from "./views.js";

const PAGE_SIZE = 50;
const POLL_MS = 8_000;
const TYPING_MS = 200;

/** @param {{ticket: tickets.Ticket, isSelected: boolean, onToggle: () => void}} props */
function Row({ ticket, isSelected, onToggle }) {
  const { ticketId, subject } = ticket;
  return html`<tr class=${isSelected ? "flagged accent" : ""}>
    <td><label class="checkbox">
      <input type="checkbox" aria-label=${t("selectTicket", { id: ticketId })} checked=${isSelected} disabled=${isClosed(ticket)} onChange=${onToggle} />
    </label></td>
    <th scope="row">
      <span class="row"><a class="clip medium" href=${ticketPath(ticketId) + location.search}>${plain(subject)}</a>${marks(ticket)}</span>
      <span class="clip muted sm">${ticketId}${ticket.customer && html` · ${plain(customerOf(ticket))}`}</span>
    </th>
    <td>${stateBadge(ticket.status)}</td>
    <td>${stateBadge(ticket.priority)}</td>
    <td><${SlaBadge} target=${urgentTarget(ticket)} /></td>
    <td>
      <span class="clip ${ticket.assignee ? "" : "muted"}">${plain(ticket.assigneeName || ticket.assignee || t("unassigned"))}</span>
      <span class="clip muted sm">${plain(nameIn("departments", ticket.department))}</span>
    </td>
    <td class="n muted">${dateTime(ticket.updatedWallMs)}</td>
  </tr>`;
}

/** @param {{title: string, rows: tickets.Ticket[], selected: string[], onSelect: (ids: string[]) => void}} props */
function Table({ title, rows, selected, onSelect }) {
  const editable = rows.filter((ticket) => !isClosed(ticket)).map(({ ticketId }) => ticketId);
  const hasAll = editable.length > 0 && editable.every((id) => selected.includes(id));
  const toggle = (/** @type {string} */ id) =>
    onSelect(selected.includes(id) ? selected.filter((other) => other !== id) : [...selected, id]);
  return html`<table class="table" aria-label=${title}>
    <thead><tr>
      <td><label class="checkbox">
        <input type="checkbox" aria-label=${t("selectAll")} checked=${hasAll} onChange=${() => onSelect(hasAll ? [] : editable)} />
      </label></td>
      ${[t("subject"), t("status"), t("priority"), "SLA", t("assignee")].map((heading) => html`<th scope="col">${heading}</th>`)}
      <th scope="col" class="n">${t("updated")}</th>
    </tr></thead>
    <tbody>${rows.map(
      (ticket) => html`<${Row} key=${ticket.ticketId} ticket=${ticket} isSelected=${selected.includes(ticket.ticketId)}
        onToggle=${() => toggle(ticket.ticketId)} />`,
    )}</tbody>
  </table>`;
}

/** @param {{view?: tickets.TicketView, query: string}} props */
function ViewActions({ view, query }) {
  if (query)
    return html`<button type="button" class="btn" onClick=${() => editView({ filter: { query } })}>${t("saveAsView")}</button>`;
  if (!view || view.standard || (view.shared && !hasRole("ROLE_SUPERVISOR"))) return null;
  /** @type {import("../components/menu.js").MenuItems} */
  const items = [
    { label: t("editView"), icon: "pencil", onSelect: () => editView(view) },
    { label: t("deleteView"), icon: "trash-2", onSelect: () => deleteView(view) },
  ];
  return html`<${Menu} class="btn square" label=${t("moreActions")} items=${items}>${icon("ellipsis")}<//>`;
}

/** @param {{viewId: string, view?: tickets.TicketView, query: string}} props */
export function TicketList({ viewId, view, query }) {
  const [selected, setSelected] = useState(/** @type {string[]} */ ([]));
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const { query: page, footer } = usePages(
    async (pageToken, signal) => {
      if (query) await sleep(TYPING_MS, signal);
      const request = { viewId, filter: { query }, pageSize: PAGE_SIZE, pageToken };
      return connection.call("TicketService/ListTickets", request, { signal });
    },
    ({ tickets }) => tickets,
  );
  useReloadAfterWrites(page.reload);
  useEffect(() => {
    // No row moves under the pointer, and a bulk action applies to the revisions that the user has seen.
    const isInUse = () => root.current?.querySelector("tbody:hover, tbody :is(:focus, :checked)");
    const timer = page.data && setInterval(() => isInUse() || page.reload(), POLL_MS);
    return () => clearInterval(timer);
  }, [page.data]);
  const title = query ? t("searchResults") : view ? viewName(view) : t("views");
  const chosen = page.data?.tickets.filter((ticket) => selected.includes(ticket.ticketId)) ?? [];
  // A search has only one page, even if it is saved as a view.
  const isSearch = !!(query || view?.filter?.query);
  const isFull = page.data?.tickets.length === PAGE_SIZE;
  return html`<header class="bar">
      <h2 class="grow clip">${plain(title)}</h2>
      ${chosen.length > 0 ? html`<${BulkActions} chosen=${chosen} onDone=${setSelected} />` : html`<${ViewActions} view=${view} query=${query} />`}
    </header>
    <div ref=${root} class="scroll listing">${whenLoaded(
      page,
      ({ tickets, missingCells }) => html`
        <${ErrorBanner} error=${page.error} /><${PartialBanner} cells=${missingCells} isSearch=${isSearch} />
        <p class="sr" role="status">${t("ticketCount", { count: tickets.length })}</p>
        ${
          tickets.length > 0
            ? html`<${Table} title=${title} rows=${tickets} selected=${selected} onSelect=${setSelected} />`
            : query
              ? html`<${Empty} icon="search" tone="neutral" title=${t("noMatches")} text=${t("noMatchesText")} />`
              : html`<${Empty} icon="ticket" title=${t("emptyView")} text=${t("emptyViewText")} />`
        }`,
    )}
    </div>
    ${isSearch ? isFull && html`<footer><span class="muted">${t("bestMatches", { limit: PAGE_SIZE })}</span></footer>` : footer}`;
}
