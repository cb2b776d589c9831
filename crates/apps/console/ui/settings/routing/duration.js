// The field for a duration of the routing configuration: a number and a unit.

import { field } from "../../components/forms/draft.js";
import { number } from "../../lib/format.js";
import { html, useId, useState } from "../../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/forms/draft.js").FieldSpec} FieldSpec */

/** The units, longest first. */
const UNITS = /** @type {const} */ ([
  { code: "d", ms: 86_400_000, unit: "day", label: "days" },
  { code: "h", ms: 3_600_000, unit: "hour", label: "hoursUnit" },
  { code: "m", ms: 60_000, unit: "minute", label: "minutes" },
  { code: "s", ms: 1_000, unit: "second", label: "seconds" },
]);
const SECONDS = UNITS[3];

/** Splits a valid duration, such as `90s` or `1 hour 30 min`, into an amount and one unit. @param {string} text */
function split(text) {
  const [, amount = "", code] = /^([\d.]+)([dhms])$/.exec(text) ?? [];
  const written = UNITS.find((unit) => unit.code === code);
  if (written) return { amount, unit: written };
  let ms = 0;
  for (const [, count, name] of text.toLowerCase().matchAll(/([\d.]+)\s*(ms|[dhms])/g))
    ms += Number(count) * (UNITS.find((unit) => unit.code === name)?.ms ?? 1);
  const unit = UNITS.find((candidate) => ms > 0 && ms % candidate.ms === 0) ?? SECONDS;
  return { amount: String(ms / unit.ms), unit };
}

/** Returns true if a duration is empty or has no length. @param {string} text */
export const isZero = (text) => Number(split(text).amount) === 0;

/** Words a duration such as `20s` in the reader's language. @param {string} text */
export function durationText(text) {
  const { amount, unit } = split(text);
  return number(Number(amount), { style: "unit", unit: unit.unit, unitDisplay: "long" });
}

/** @param {import("../../components/forms/form-controls.js").ControlProps<string>} props */
export function Duration({ spec, value, onChange }) {
  const id = useId();
  const fallback = String(spec.attributes?.placeholder ?? "");
  const standard = split(fallback || "1m");
  // An empty field has no value that could hold its unit.
  const [chosen, setChosen] = useState(standard.unit.code);
  const stored = value ? split(value) : undefined;
  const amount = stored?.amount ?? "";
  const code = stored?.unit.code ?? chosen;
  /** @param {string} nextAmount @param {string} nextCode */
  function change(nextAmount, nextCode) {
    setChosen(/** @type {typeof chosen} */ (nextCode));
    onChange(nextAmount && nextAmount.replace(/^\./, "0.") + nextCode);
  }
  /** @typedef {{currentTarget: HTMLInputElement}} InputEvent */
  return html`<div class="field">
    <label for=${id}>${spec.label}</label>
    <div class="row duration">
      <span class="input"><input id=${id} type="number" min=${spec.attributes?.min ?? 0} step="any" value=${amount}
        required=${!!spec.attributes?.required}
        placeholder=${fallback && code === standard.unit.code ? standard.amount : ""}
        aria-describedby=${spec.hint ? `${id}-note` : undefined}
        onInput=${(/** @type {InputEvent} */ event) => change(event.currentTarget.value, code)} /></span>
      <span class="input"><select aria-label=${t("unitOf", { name: spec.label })} value=${code}
        onInput=${(/** @type {InputEvent} */ event) => change(amount, event.currentTarget.value)}>
        ${UNITS.toReversed().map((unit) => html`<option value=${unit.code}>${t(unit.label)}</option>`)}
      </select></span>
    </div>
    ${spec.hint && html`<small id="${id}-note" class="muted">${spec.hint}</small>`}
  </div>`;
}

/**
 * @param {string | string[]} path @param {Parameters<typeof t>[0]} label @param {string} placeholder The default.
 * @param {Partial<FieldSpec>} [rest]
 */
export function duration(path, label, placeholder, rest = {}) {
  return field(path, t(label), { Control: Duration, attributes: { placeholder }, ...rest });
}
