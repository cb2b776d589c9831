// The three groups of results. Each calls its own service, so one that fails or is slow does not affect the others.

import { ExportButton, toSheet } from "../components/export.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { languageName } from "../conversations/summary.js";
import { Match, loadSheet as customerSheet } from "../customers/search.js";
import { profilePath } from "../customers/summary.js";
import { loadSheet as ticketSheet } from "../inbox/list/export.js";
import { itemPath } from "../inbox/paths.js";
import { t as knowledge } from "../knowledge/messages.js";
import { connection } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { queueName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { ticketQuery } from "./query.js";

/** @typedef {import("../lib/preact.js").Children} Children */
/** @typedef {{rows: Children[], missingCells?: string[]}} Found */

/** The most results of one group. */
const ROWS_MAX = 20;
/** The most pages that are read to fill a group. A page can be short or empty. */
const PAGES_MAX = 5;

/**
 * `loadSheet` reads all results, of which the group shows the first.
 * @param {{title: string, load: (signal: AbortSignal) => Promise<Found>, loadSheet: () => Promise<import("../components/export.js").Sheet>}} props
 */
function Group({ title, load, loadSheet }) {
  const result = useQuery(load, []);
  const count = result.data?.rows.length;
  const summary =
    count === undefined ? "" : count >= ROWS_MAX ? t("first", { count: ROWS_MAX }) : t("found", { count });
  return html`<section class="card" aria-label=${title}>
    <header><h2 class="grow">${title}</h2><span class="muted sm" role="status">${summary}</span>
      ${!!count && html`<${ExportButton} name=${title} load=${loadSheet} />`}</header>
    ${whenLoaded(
      result,
      ({ rows, missingCells = [] }) => html`<${PartialBanner} cells=${missingCells} isSearch />
        ${
          rows.length > 0
            ? html`<ul>${rows.slice(0, ROWS_MAX).map((row) => html`<li>${row}</li>`)}</ul>`
            : html`<p class="muted none">${t("none")}</p>`
        }`,
    )}
  </section>`;
}

/** @param {{title: string, badge?: Children, facts: string[], text?: Children}} props */
function Hit({ title, badge, facts, text }) {
  return html`<span class="grow">
    <span class="row"><b class="clip">${plain(title)}</b>${badge}</span>
    ${text && html`<span class="two-lines wrap">${text}</span>`}
    <span class="clip muted sm">${plain(facts.filter(Boolean).join(" · "))}</span>
  </span>`;
}

/**
 * Reads pages until a group is full, and drops repeated items.
 * @template {{nextPageToken: string, missingCells: string[]}} Page
 * @param {(pageToken: string) => Promise<Page>} read @param {(page: Page) => [string, Children][]} rowsOf
 * @returns {Promise<Found>}
 */
async function readPages(read, rowsOf) {
  const [rows, missing] = [/** @type {Map<string, Children>} */ (new Map()), /** @type {Set<string>} */ (new Set())];
  for (let pages = 0, token = ""; pages === 0 || (token && pages < PAGES_MAX && rows.size < ROWS_MAX); pages++) {
    const page = await read(token);
    for (const [id, row] of rowsOf(page)) rows.set(id, row);
    for (const cell of page.missingCells) missing.add(cell);
    token = page.nextPageToken;
  }
  return { rows: [...rows.values()], missingCells: [...missing] };
}

/** @param {{query: string}} props */
export function Articles({ query }) {
  /** @param {AbortSignal} [signal] */
  const search = (signal) => connection.call("KnowledgeService/SearchArticles", { query, limit: ROWS_MAX }, { signal });
  async function loadSheet() {
    const { hits } = await search();
    const sheet = toSheet(
      [
        [knowledge("title"), ({ article }) => article?.title],
        [knowledge("category"), ({ article }) => article?.category],
        [knowledge("language"), ({ article }) => article && languageName(article.language)],
        [knowledge("visibility"), ({ article }) => knowledge(article?.internal ? "internal" : "public")],
        [knowledge("text"), ({ excerpt }) => excerpt],
      ],
      { rows: hits },
    );
    return { ...sheet, isTruncated: hits.length >= ROWS_MAX };
  }
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const { hits } = await search(signal);
    const rows = hits.map(
      ({ article, excerpt }) =>
        article &&
        html`<a class="hit" href="/knowledge/${encodeURIComponent(article.articleId)}">
          <${Hit} title=${article.title} facts=${[article.category, languageName(article.language)]} text=${plain(excerpt)}
            badge=${article.internal && html`<span class="badge warn">${t("internal")}</span>`} />
        </a>`,
    );
    return { rows };
  }
  return html`<${Group} title=${t("articles")} load=${load} loadSheet=${loadSheet} />`;
}

/** @param {{query: string}} props */
export function Tickets({ query }) {
  const load = (/** @type {AbortSignal} */ signal) =>
    readPages(
      (pageToken) =>
        connection.call(
          "TicketService/ListTickets",
          { filter: { query: ticketQuery(query) }, pageSize: ROWS_MAX, pageToken },
          { signal },
        ),
      (page) =>
        page.tickets.map((ticket) => [
          ticket.ticketId,
          html`<a class="hit" href=${itemPath(ticket.ticketId)}>
            <${Hit} title=${ticket.subject} text=${plain(ticket.preview)}
              facts=${[ticket.ticketId, ticket.customerName, queueName(ticket.queue), ticket.assigneeName]} />
          </a>`,
        ]),
    );
  const filter = { query: ticketQuery(query), channel: "", priority: "", queue: "", tag: "" };
  const loadSheet = () => ticketSheet({ viewId: "", filter, order: "newest", isSearch: true });
  return html`<${Group} title=${t("tickets")} load=${load} loadSheet=${loadSheet} />`;
}

/** @param {{query: string}} props */
export function Customers({ query }) {
  const load = (/** @type {AbortSignal} */ signal) =>
    readPages(
      (pageToken) => connection.call("CustomerService/SearchCustomers", { query, pageToken }, { signal }),
      (page) =>
        page.customers.map((customer) => [
          customer.customerId,
          html`<a class="hit" href=${profilePath(customer.customerId)}><${Match} customer=${customer} /></a>`,
        ]),
    );
  return html`<${Group} title=${t("customers")} load=${load} loadSheet=${() => customerSheet(query)} />`;
}
