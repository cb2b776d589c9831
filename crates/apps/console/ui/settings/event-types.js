// The control with which a webhook selects single event types, or whole families such as `ticket.*`.

import { Checkbox, Field } from "../components/forms/field.js";
import { Group } from "../components/forms/form-controls.js";
import { html, useState } from "../lib/preact.js";
import { LISTS } from "../lib/server.js";
import { t } from "./messages.js";

/** Returns the filter that selects a type's family, including its future types. @param {string} type */
const familyOf = (type) => `${type.split(".")[0]}.*`;

/** @param {{family: string, types: string[], value: string[], onChange: (value: string[]) => void}} props */
function Family({ family, types, value, onChange }) {
  const isWhole = value.includes(family);
  /** Selecting a family replaces its single types. @param {string} filter */
  function toggle(filter) {
    const others = value.filter((other) => other !== filter && familyOf(other) !== filter);
    onChange(value.includes(filter) ? others : [...others, filter]);
  }
  return html`<div class="family">
    <${Checkbox} label=${family} checked=${isWhole} onChange=${() => toggle(family)} />
    <div class="checks">
      ${types.map(
        (type) => html`<${Checkbox} key=${type} label=${type} checked=${isWhole || value.includes(type)}
          disabled=${isWhole} onChange=${() => toggle(type)} />`,
      )}
    </div>
  </div>`;
}

/** Keeps Enter in the search box from submitting the form. @param {KeyboardEvent} event */
function ignoreEnter(event) {
  if (event.key === "Enter") event.preventDefault();
}

/** @param {import("../components/forms/form-controls.js").ControlProps<string[]>} props */
export function EventTypes({ spec, value, onChange }) {
  const [query, setQuery] = useState("");
  const wanted = query.trim().toLowerCase();
  const found = LISTS["webhooks.EVENT_TYPES"].filter((type) => type.includes(wanted) || familyOf(type) === wanted);
  const families = [...new Set(found.map(familyOf))].sort();
  const hint = value.length > 0 ? t("selectedEvents", { names: value.join(", ") }) : spec.hint;
  return html`<${Group} spec=${{ ...spec, hint }}>
    <${Field} type="search" label=${t("findEvent")} value=${query} onKeyDown=${ignoreEnter}
      onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => setQuery(event.currentTarget.value)} />
    <div class="event-types">
      ${families.map(
        (family) => html`<${Family} key=${family} family=${family} value=${value} onChange=${onChange}
          types=${found.filter((type) => familyOf(type) === family)} />`,
      )}
      ${found.length === 0 && html`<p class="muted sm" role="status">${t("noEventFound")}</p>`}
    </div>
  <//>`;
}
