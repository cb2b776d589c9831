// The search screen: one box, with results from the knowledge base, tickets and customers.

import { t as app } from "../app/messages.js";
import { navigate, route } from "../app/router.js";
import { formValues } from "../components/dialog.js";
import { icon } from "../components/icon.js";
import { Empty } from "../components/states.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { QUERY_BYTES_MAX, searchPath, toQuery } from "./query.js";
import { Articles, Customers, Tickets } from "./results.js";

export { Palette } from "./palette.js";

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
    navigate(searchPath(q), { replace: q === query });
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
    ${
      query
        ? html`<div key=${`${round} ${query}`} class="content">
          ${[Articles, Tickets, Customers].map((Group) => html`<${Group} query=${query} />`)}
        </div>`
        : html`<${Empty} icon="search" title=${t("startTitle")} text=${t("startText")} />`
    }
  </main>`;
}
