// The fields that choose where a conversation goes.

import { Checkbox } from "../components/field.js";
import { TargetPicker } from "../inbox/directory.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {"queue" | "agent" | "site"} Kind */
/** @typedef {{kind: Kind, target?: import("../inbox/directory.js").Target}} Destination */

/**
 * Also adds the form field `wait`, unless the destination is a site.
 * @param {{kinds: Kind[], queue: string, destination: Destination, onChange: (destination: Destination) => void}} props
 */
export function DestinationFields({ kinds, queue, destination: { kind, target }, onChange }) {
  return html`${
    kinds.length > 1 &&
    html`<div class="segments" role="group" aria-label=${t("transferTo")}>
      ${kinds.map(
        (
          name,
        ) => html`<button type="button" key=${name} aria-pressed=${name === kind} onClick=${() => onChange({ kind: name })}>
          ${t(name)}
        </button>`,
      )}
    </div>`
  }
    <${TargetPicker} key=${kind} kind=${kind} queue=${kind === "queue" ? "" : queue} selected=${target}
      onSelect=${(/** @type {Destination["target"]} */ target) => onChange({ kind, target })} />
    ${kind !== "site" && html`<${Checkbox} key="wait-${kind}" name="wait" label=${t(kind === "agent" ? "waitForAgent" : "waitForQueue")} />`}`;
}
