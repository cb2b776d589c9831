// The list's filters, which live in the address.

import { setQuery } from "../app/router.js";
import { Dialog } from "../components/dialog.js";
import { Field } from "../components/field.js";
import { icon } from "../components/icon.js";
import { html, useId, useState } from "../lib/preact.js";
import { FILTERS } from "./listing.js";
import { t } from "./messages.js";

/** @typedef {import("./listing.js").Filters} Filters */

/** Returns the names of the filters that are set. The channel account only qualifies the customer. @param {Filters} filters */
export function activeFilters(filters) {
  return FILTERS.ended.filter((name) => filters[name] && name !== "account");
}

export function clearFilters() {
  setQuery(Object.fromEntries(FILTERS.ended.map((name) => [name, ""])));
}

/** @param {{filters: Filters, nameOf: (agent: string) => string}} props */
export function FilterChips({ filters, nameOf }) {
  const names = activeFilters(filters);
  if (names.length === 0) return null;
  return html`<ul class="chips" aria-label=${t("filters")}>
    ${names.map((name) => {
      const text = t("filterChip", { name: t(name), value: name === "agent" ? nameOf(filters.agent) : filters[name] });
      const remove = () => setQuery({ [name]: "", ...(name === "customer" && { account: "" }) });
      return html`<li key=${name} class="chip accent"><span class="clip">${text}</span>
        <button type="button" aria-label=${t("removeFilter", { filter: text })} onClick=${remove}>${icon("x", "xs")}</button>
      </li>`;
    })}
  </ul>`;
}

/** @param {{filters: Filters, directory?: desk.GetDirectoryResponse, onClose: () => void}} props */
export function FilterDialog({ filters, directory, onClose }) {
  const [values, setValues] = useState(filters);
  const agentsId = useId();
  /** @param {(typeof FILTERS.ended)[number]} name */
  const bind = (name) => ({
    name,
    value: values[name],
    onInput: (/** @type {{currentTarget: HTMLInputElement}} */ event) =>
      setValues({ ...values, [name]: event.currentTarget.value }),
  });
  const queues = new Set([filters.queue, ...(directory?.queues ?? []).map(({ queue }) => queue)].filter(Boolean));
  const apply = async () =>
    setQuery(Object.fromEntries(FILTERS[filters.view].map((name) => [name, values[name].trim()])));
  return html`<${Dialog} title=${t("filters")} submitLabel=${t("applyFilters")} onSubmit=${apply} onClose=${onClose}>
    <${Field} as="select" label=${t("queue")} ...${bind("queue")}>
      <option value="">${t("allQueues")}</option>
      ${[...queues].map((queue) => html`<option key=${queue} value=${queue}>${queue}</option>`)}
    <//>
    <${Field} label=${t("agentId")} list=${agentsId} autocomplete="off" ...${bind("agent")} />
    <datalist id=${agentsId}>
      ${directory?.colleagues.map(({ agent, displayName }) => agent && html`<option key=${agent} value=${agent} label=${displayName} />`)}
    </datalist>
    ${
      filters.view === "ended" &&
      html`<div class="pair">
        <${Field} label=${t("customerId")} required=${!!values.account} ...${bind("customer")} />
        <${Field} label=${t("account")} required=${!!values.customer} ...${bind("account")} />
        <${Field} label=${t("from")} type="date" max=${values.to} ...${bind("from")} />
        <${Field} label=${t("to")} type="date" min=${values.from} ...${bind("to")} />
      </div>`
    }
  <//>`;
}
