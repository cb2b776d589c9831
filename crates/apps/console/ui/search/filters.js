// The filters of a search for tickets. Like its words, they are part of the address.

import { setQuery } from "../app/router.js";
import { Dialog } from "../components/dialog.js";
import { Field, Select } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { plain } from "../components/text/text.js";
import { Picker } from "../customers/merge.js";
import { profileName } from "../customers/summary.js";
import { STATUSES, UNASSIGNED, enumOptions, staffOptions } from "../inbox/ticket/fields.js";
import { t as tickets } from "../inbox/ticket/messages.js";
import { idsOf, optionsFor, queueName, userName } from "../lib/names.js";
import { html, useId, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { isDate } from "./query.js";

/** `from` and `to` are inclusive dates, and `customer` is a profile's ID. @typedef {typeof NO_FILTERS} Filters */

const NO_FILTERS = { status: "", assignee: "", customer: "", queue: "", from: "", to: "" };

/** @param {URLSearchParams} address @returns {Filters} */
export function readFilters(address) {
  /** @param {string} name @param {(value: string) => boolean} [isValid] */
  function read(name, isValid = () => true) {
    const value = address.get(name) ?? "";
    return isValid(value) ? value : "";
  }
  return {
    status: read("status", (value) => STATUSES.some((status) => status === value)),
    assignee: read("assignee"),
    customer: read("customer"),
    queue: read("queue"),
    from: read("from", isDate),
    to: read("to", isDate),
  };
}

/** @param {Filters} filters */
export const isFiltered = (filters) => Object.values(filters).some(Boolean);

/** @param {Filters} filters */
export const hasReversedDates = ({ from, to }) => !!to && from > to;

/** Other filters start the list again. @param {Partial<Filters>} changes */
const change = (changes) => setQuery({ ...changes, shown: "" });

/** @param {{isSet: boolean, profile?: customers.Customer}} props */
function CustomerFilter({ isSet, profile }) {
  const id = useId();
  const [isChoosing, setChoosing] = useState(false);
  /** @param {string} customer */
  function choose(customer) {
    setChoosing(false);
    change({ customer });
  }
  return html`<div class="field">
    <label id=${id}>${t("customer")}</label>
    <button type="button" id="${id}-value" class="btn" aria-labelledby="${id} ${id}-value" aria-haspopup="dialog" onClick=${() => setChoosing(true)}>
      <span class="clip grow">${isSet ? plain(profile ? profileName(profile) : "…") : tickets("any")}</span>${icon("chevron-down")}
    </button>
    ${
      isChoosing &&
      html`<div class="customers picker"><${Dialog} title=${t("chooseCustomer")} onClose=${() => setChoosing(false)}>
        <${Picker} onPick=${(/** @type {customers.Customer} */ { customerId }) => choose(customerId)} />
        ${isSet && html`<button type="button" class="btn" onClick=${() => choose("")}>${tickets("any")}</button>`}
      <//></div>`
    }
  </div>`;
}

/** @param {{filters: Filters, profile?: customers.Customer}} props */
export function FilterBar({ filters, profile }) {
  /** @param {"status" | "assignee" | "queue"} name @param {string} label @param {string[][]} options */
  function select(name, label, options) {
    return html`<${Select} label=${label} value=${filters[name]} options=${[["", tickets("any")], ...options]}
      onChange=${(/** @type {string} */ value) => change({ [name]: value })} />`;
  }
  /** @param {"from" | "to"} name @param {string} [error] */
  function date(name, error) {
    return html`<${Field} type="date" label=${t(name)} max="9999-12-31" value=${filters[name]} error=${error}
      onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => change({ [name]: event.currentTarget.value })} />`;
  }
  const people = [[UNASSIGNED, tickets("unassigned")], ...staffOptions()];
  // A link can name someone who has left.
  if (filters.assignee && !people.some(([user]) => user === filters.assignee))
    people.push([filters.assignee, userName(filters.assignee)]);
  const queues = new Set([filters.queue, ...idsOf("queue")].filter(Boolean));
  return html`<div class="search-filters" role="group" aria-label=${t("filters")}>
    ${select("status", tickets("status"), enumOptions(STATUSES))}
    ${select("assignee", t("assignee"), people)}
    <${CustomerFilter} isSet=${!!filters.customer} profile=${profile} />
    ${select("queue", tickets("queue"), optionsFor(queues, queueName))}
    ${date("from")}${date("to", hasReversedDates(filters) ? t("reversedDates") : undefined)}
    ${isFiltered(filters) && html`<button type="button" class="link sm" onClick=${() => change(NO_FILTERS)}>${t("clearFilters")}</button>`}
  </div>`;
}
