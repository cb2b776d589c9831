// The search screen: one box, with results from the knowledge base, tickets and customers.

import { t as app } from "../app/messages.js";
import { navigate, route, setQuery } from "../app/router.js";
import { formValues } from "../components/dialog.js";
import { icon } from "../components/icon.js";
import { Tabs } from "../components/menu.js";
import { useSearch } from "../customers/search.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { readFilters } from "./filters.js";
import { t } from "./messages.js";
import { QUERY_BYTES_MAX, toQuery } from "./query.js";
import { Articles, Customers, useArticles } from "./results.js";
import { Tickets, useTickets } from "./tickets.js";

export { Palette } from "./palette.js";

/** Each kind has its own service, so one that fails or is slow does not affect the others. @param {{query: string}} props */
function Results({ query }) {
  const filters = readFilters(route.value.query);
  const tickets = useTickets(query, filters);
  const customers = useSearch(query, !query);
  const articles = useArticles(query);
  const ticketTab = {
    id: "",
    label: t("tickets"),
    count: tickets.data?.count,
    view: html`<${Tickets} query=${query} filters=${filters} result=${tickets} />`,
  };
  const tabs = [
    ticketTab,
    {
      id: "customers",
      label: t("customers"),
      // The number of further pages is unknown.
      count: customers.data?.hasMore ? undefined : customers.data?.customers.length,
      view: html`<${Customers} query=${query} result=${customers} />`,
    },
    {
      id: "articles",
      label: t("articles"),
      count: articles.data?.length,
      view: html`<${Articles} result=${articles} />`,
    },
  ];
  const current = (query && tabs.find(({ id }) => id === route.value.query.get("in"))) || ticketTab;
  return html`${query && html`<${Tabs} label=${t("results")} tabs=${tabs} selected=${current.id} onSelect=${(/** @type {string} */ id) => setQuery({ in: id })} />`}
    <div class="scroll"><section aria-label=${current.label}>${current.view}</section></div>`;
}

export function Screen() {
  const query = toQuery(route.value.query.get("q") ?? "");
  const [round, setRound] = useState(0);
  const box = useRef(/** @type {HTMLInputElement | null} */ (null));
  useEffect(() => {
    if (box.current) box.current.value = query;
  }, [query, round]);
  useEffect(() => box.current?.focus(), []);
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const q = toQuery(formValues(event).q ?? "");
    const address = new URLSearchParams(route.value.query);
    address.set("q", q);
    address.delete("shown");
    navigate(`/search?${address}`, { replace: q === query });
    setRound(round + 1);
  }
  return html`<main class="page search-screen">
    <header class="bar">
      <h1>${app("search")}</h1>
      <form role="search" class="row grow" onSubmit=${submit}>
        <label class="input grow">${icon("search", "s")}
          <input ref=${box} name="q" type="search" autocomplete="off" maxlength=${QUERY_BYTES_MAX} aria-label=${t("box")} placeholder=${t("box")} />
        </label>
        <button class="btn primary">${t("submit")}</button>
      </form>
    </header>
    <${Results} key=${round} query=${query} />
  </main>`;
}
