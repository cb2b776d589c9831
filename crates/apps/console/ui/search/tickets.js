// The tickets that a search finds. The URL says how many are shown, so that going back shows the same list.

import { route, setQuery } from "../app/router.js";
import { ExportButton, readAllRows } from "../components/export.js";
import { t as common } from "../components/messages.js";
import { Empty, ErrorBanner, PartialBanner, whenLoaded, tokenAfter } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toTicketSheet } from "../inbox/list/export.js";
import { itemPath } from "../inbox/paths.js";
import { UNASSIGNED } from "../inbox/ticket/fields.js";
import { customerOf, marks, stateBadge } from "../inbox/ticket/labels.js";
import { t as tickets } from "../inbox/ticket/messages.js";
import { connection } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { stripBidiControls } from "../lib/i18n.js";
import { queueName } from "../lib/names.js";
import { html, useLayoutEffect, useMemo } from "../lib/preact.js";
import { FilterBar, hasReversedDates, isFiltered } from "./filters.js";
import { t } from "./messages.js";
import { period } from "./query.js";

/** @typedef {import("./filters.js").Filters} Filters */
/**
 * What has been read of a search. `pageToken` is undefined before the first page, and empty after the last.
 * @typedef {{matches: tickets.TicketMatch[], count: number, missingCells: string[], pageToken?: string, profile?: customers.Customer}} Found
 */

const ROWS_STEP = 25;
const PAGE_SIZE_MAX = 100;
/** The most rows that an address can ask for. */
const RESTORED_ROWS_MAX = 1_000;

/** The ticket that the user has opened from the list. It has the focus when they return. */
let openedId = "";

/** @param {string} query @param {Filters} filters @param {customers.Customer} [profile] @returns {Input<tickets.SearchTicketsRequest>} */
function searchRequest(query, { status, assignee, queue, from, to }, profile) {
  return {
    query,
    conditions: {
      statuses: status ? [/** @type {tickets.TicketStatus} */ (status)] : [],
      queues: queue ? [queue] : [],
    },
    ...(assignee && { assignee: assignee === UNASSIGNED ? "" : assignee }),
    customers: profile?.identities.map(({ account, address }) => ({ account, customer: address })),
    ...period(from, to),
  };
}

/** Adds pages to `found` until it has `wanted` tickets. @param {Found} found @param {string} query @param {Filters} filters @param {number} wanted @param {AbortSignal} signal */
async function readOn(found, query, filters, wanted, signal) {
  const { customer: customerId } = filters;
  if (customerId)
    found.profile ??= (await connection.call("CustomerService/GetCustomer", { customerId }, { signal })).customer;
  if (hasReversedDates(filters) || found.profile?.identities.length === 0) return;
  const request = searchRequest(query, filters, found.profile);
  while (found.pageToken !== "" && found.matches.length < wanted) {
    const paging = { pageToken: found.pageToken, pageSize: Math.min(wanted - found.matches.length, PAGE_SIZE_MAX) };
    const page = await connection.call("TicketService/SearchTickets", { ...request, ...paging }, { signal });
    if (signal.aborted) return;
    found.count = found.matches.length + Number(page.count);
    found.matches = [...found.matches, ...page.matches];
    found.missingCells = [...new Set([...found.missingCells, ...page.missingCells])];
    found.pageToken = tokenAfter(page, page.matches.length < paging.pageSize);
  }
}

/** @param {string} query @param {Filters} filters */
export function useTickets(query, filters) {
  const shown = Math.trunc(Number(route.value.query.get("shown"))) || 0;
  const wanted = Math.min(Math.max(shown, ROWS_STEP), RESTORED_ROWS_MAX);
  const found = useMemo(
    () => /** @type {Found} */ ({ matches: [], count: 0, missingCells: [] }),
    [JSON.stringify([query, filters])],
  );
  const result = useQuery(
    async (signal) => {
      // Beyond the number that an address can ask for, each click still adds a step.
      const atLeast = Math.max(wanted, found.matches.length + ROWS_STEP);
      if (query || isFiltered(filters)) await readOn(found, query, filters, atLeast, signal);
      return { ...found };
    },
    [query, filters],
  );
  function showMore() {
    setQuery({ shown: String(found.matches.length + ROWS_STEP) });
    result.reload();
  }
  return { ...result, showMore };
}

/** @param {tickets.TextSpan[]} spans */
function marked(spans) {
  return html`<bdi>${spans.map(({ text, matches }) => (matches ? html`<mark>${stripBidiControls(text)}</mark>` : stripBidiControls(text)))}</bdi>`;
}

/** @param {tickets.TicketMatch} match */
function row({ ticket, subject, customerName, excerpt, fromNote }) {
  if (!ticket) return null;
  const { ticketId, createdWallMs, updatedWallMs } = ticket;
  const facts = [
    ticketId,
    customerName.length > 0 ? marked(customerName) : ticket.customer && plain(customerOf(ticket)),
    plain(ticket.assigneeName || ticket.assignee || tickets("unassigned")),
    ticket.queue && plain(queueName(ticket.queue)),
    t("updated", { date: dateTime(updatedWallMs, { year: "numeric" }) }),
  ].filter(Boolean);
  return html`<li key=${ticketId}><a class="hit" id="hit-${ticketId}" href=${itemPath(ticketId)} onClick=${() => (openedId = ticketId)}>
    <span class="grow">
      <span class="row heading">
        <b class="clip">${marked(subject)}</b>${stateBadge(ticket.status)}${marks(ticket)}
        <time class="end muted sm">${dateTime(createdWallMs, { year: "numeric" })}</time>
      </span>
      ${excerpt.length > 0 && html`<span class="two-lines wrap soft">${fromNote && html`<span class="badge warn">${t("note")}</span> `}${marked(excerpt)}</span>`}
      <span class="wrap muted sm">${facts.map((fact, at) => html`${at > 0 && " · "}${fact}`)}</span>
    </span>
  </a></li>`;
}

/** @param {{query: string, filters: Filters, result: ReturnType<typeof useTickets>}} props */
export function Tickets({ query, filters, result }) {
  const profile = result.data?.profile;
  useLayoutEffect(() => {
    if (!result.data) return;
    document.getElementById(`hit-${openedId}`)?.focus();
    openedId = "";
  }, [result.data]);
  async function loadSheet() {
    const request = { ...searchRequest(query, filters, profile), pageSize: PAGE_SIZE_MAX };
    const all = await readAllRows(
      (pageToken) => connection.call("TicketService/SearchTickets", { ...request, pageToken }),
      (page) => page.matches.flatMap(({ ticket }) => ticket ?? []),
    );
    return toTicketSheet(all);
  }
  /** @param {Found} found */
  function list({ matches, count, missingCells, pageToken }) {
    const summary = count > 0 ? t("ticketCount", { count }) : t(isFiltered(filters) ? "noneFiltered" : "none");
    return html`<${PartialBanner} cells=${missingCells} isSearch />
      <div class="row summary">
        <p class="grow muted" role="status">${summary}</p>
        ${count > 0 && html`<${ExportButton} name=${t("tickets")} load=${loadSheet} />`}
      </div>
      <ul class="hits">${matches.map(row)}</ul>
      <${ErrorBanner} error=${result.error} />
      ${pageToken && html`<button type="button" class="btn more" onClick=${result.showMore}>${common("showMore")}</button>`}`;
  }
  return html`<${FilterBar} filters=${filters} profile=${profile} />
    ${
      query || isFiltered(filters)
        ? whenLoaded(result, list)
        : html`<${Empty} icon="search" title=${t("startTitle")} text=${t("startText")} />`
    }`;
}
