// The search screen: one box, with results from the knowledge base, tickets, customers and conversations.

import { t as app } from "../app/messages.js";
import { navigate, route } from "../app/router.js";
import { formValues } from "../components/dialog.js";
import { icon } from "../components/icon.js";
import { Empty } from "../components/states.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { Articles, Conversations, Customers, Tickets } from "./results.js";

/** The longest query that every service accepts, in UTF-8 bytes. */
const QUERY_BYTES_MAX = 128;

/** @param {string} text */
function truncate(text) {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(QUERY_BYTES_MAX));
  return text.slice(0, read);
}

export function Screen() {
  const query = truncate(route.value.query.get("q")?.trim() ?? "");
  const [round, setRound] = useState(0);
  const box = useRef(/** @type {HTMLInputElement | null} */ (null));
  useEffect(() => {
    if (box.current) box.current.value = query;
  }, [query, round]);
  useEffect(() => box.current?.focus(), []);
  // Searching transcripts is audited, so a search runs when it is submitted and not while the user types.
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const q = truncate(formValues(event).q?.trim() ?? "");
    navigate(q ? `/search?${new URLSearchParams({ q })}` : "/search", { replace: q === query });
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
          ${[Articles, Tickets, Customers, Conversations].map((Group) => html`<${Group} query=${query} />`)}
        </div>`
        : html`<${Empty} icon="search" title=${t("startTitle")} text=${t("startText")} />`
    }
  </main>`;
}
