// The choice between balancing a queue across sites and preferring the customer's site. Both are values of `local_wait`.

import { field, valueAt } from "../../components/forms/draft.js";
import { Field } from "../../components/forms/field.js";
import { html } from "../../lib/preact.js";
import { namesIn } from "./config.js";
import { Duration, duration, isZero } from "./duration.js";
import { t } from "./messages.js";

const PROPOSED_WAIT = "10s";
/** The input while the user has emptied the wait. An empty input would switch to balancing as they type. */
const EMPTIED = " ";

/** @param {import("../../components/forms/form-controls.js").ControlProps<string>} props */
function SiteChoice({ spec, value, onChange }) {
  const prefersSite = value !== "";
  const wait = duration("local_wait", "localWait", PROPOSED_WAIT, {
    hint: t("localWaitHint"),
    attributes: { placeholder: PROPOSED_WAIT, required: true, min: 0.1 },
  });
  const choose = (/** @type {{currentTarget: HTMLSelectElement}} */ event) =>
    onChange(event.currentTarget.value === "prefer" ? PROPOSED_WAIT : "");
  const hint = [t(prefersSite ? "preferSiteHint" : "balanceSitesHint"), spec.hint].filter(Boolean).join(" ");
  return html`<${Field} as="select" label=${spec.label} hint=${hint} value=${prefersSite ? "prefer" : "balance"} onInput=${choose}>
      <option value="balance">${t("balanceSites")}</option>
      <option value="prefer">${t("preferSite")}</option>
    <//>
    ${prefersSite && html`<${Duration} spec=${wait} value=${value.trim()} onChange=${(/** @type {string} */ next) => onChange(next || EMPTIED)} />`}`;
}

/** Returns the field, or none if there is only one site. @param {unknown} config @param {unknown} queue */
export function siteChoiceFields(config, queue) {
  if (namesIn(config, "site").length < 2) return [];
  const stored = String(valueAt(queue, ["local_wait"]) ?? "");
  const hint = namesIn(queue, "local_wait_by_site").length > 0 ? t("waitsBySiteHint") : "";
  return [
    field("local_wait", t("siteChoice"), { Control: SiteChoice, hint, read: () => (isZero(stored) ? "" : stored) }),
  ];
}
