// The words and conditions that narrow a view, which are part of the address.

import { route, setQuery } from "../../app/router.js";
import { Field, Select } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { idsOf, optionsFor, queueName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { withinBytes } from "../composer/completion.js";
import { channelOptions, priorityOptions } from "../ticket/fields.js";
import { t } from "../ticket/messages.js";
import { conditionsOf } from "./model.js";
import { QUERY_BYTES_MAX, editView } from "./views.js";

/** @typedef {import("./model.js").Filter} Filter */

const NO_FILTER = { q: "", channel: "", priority: "", queue: "", tag: "" };

/** @param {string} name */
const parameter = (name) => route.value.query.get(name) ?? "";

/** @returns {Filter} */
export function currentFilter() {
  /** @param {string} name @param {string[][]} options */
  const choice = (name, options) => options.find(([value]) => value === parameter(name))?.[0] ?? "";
  return {
    query: parameter("q").trim(),
    channel: choice("channel", channelOptions()),
    priority: choice("priority", priorityOptions()),
    queue: parameter("queue").trim(),
    tag: parameter("tag").trim().toLowerCase(),
  };
}

/** @param {Filter} filter */
export const isFiltered = (filter) => Object.values(filter).some(Boolean);

export const clearFilter = () => setQuery(NO_FILTER);

/** @param {{view?: tickets.TicketView, filter: Filter}} props */
export function FilterPanel({ view, filter }) {
  /** @param {string} name */
  const onInput = (name) => (/** @type {{currentTarget: HTMLInputElement}} */ event) =>
    setQuery({ [name]: withinBytes(event.currentTarget.value, QUERY_BYTES_MAX) });
  const any = ["", t("any")];
  const queues = new Set([filter.queue, ...idsOf("queue")].filter(Boolean));
  const conditions = { ...view?.filter?.conditions, ...conditionsOf(filter) };
  const save = () => editView({ filter: { ...view?.filter, query: filter.query || view?.filter?.query, conditions } });
  return html`<div class="filter-panel" role="search">
    <label class="input full">${icon("search", "s")}
      <input type="search" autocomplete="off" aria-label=${t("search")} placeholder=${t("search")} value=${parameter("q")} onInput=${onInput("q")} />
    </label>
    <${Select} label=${t("channel")} value=${filter.channel} options=${[any, ...channelOptions()]}
      onChange=${(/** @type {string} */ channel) => setQuery({ channel })} />
    <${Select} label=${t("priority")} value=${filter.priority} options=${[any, ...priorityOptions()]}
      onChange=${(/** @type {string} */ priority) => setQuery({ priority })} />
    <${Select} label=${t("queue")} value=${filter.queue} options=${[any, ...optionsFor(queues, queueName)]}
      onChange=${(/** @type {string} */ queue) => setQuery({ queue })} />
    <${Field} label=${t("tag")} maxlength="64" autocomplete="off" value=${parameter("tag")} onInput=${onInput("tag")} />
    ${
      isFiltered(filter) &&
      html`<div class="row full">
        <a class="link sm" href="/search?${new URLSearchParams({ q: filter.query, queue: filter.queue })}">${t("searchAll")}</a>
        <button type="button" class="btn small end" onClick=${save}>${t("saveAsView")}</button>
      </div>`
    }
  </div>`;
}
