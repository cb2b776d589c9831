// The control for the values that a bot asks for, before a handoff or in a procedure.

import { field } from "../../components/forms/draft.js";
import { Field, Select } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { LANGUAGES } from "../../lib/i18n.js";
import { html, useLayoutEffect, useRef } from "../../lib/preact.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { t } from "./messages.js";

/** `shown` is the language of the questions. A procedure's fields have a label and a placeholder. @typedef {{shown: string, max: number, isProcedure: boolean}} Options */

const FORMATS = LISTS["bots.FieldFormat"];

/** @type {bots.BotField} */
export const BLANK_FIELD = { name: "", label: "", format: FORMATS[0], pattern: "", choices: [], questions: {} };

/** @param {string} text */
const oneLine = (text) => text.replace(/\s+/g, " ").trim();

/** Returns the texts by language that are not blank. @param {Record<string, string | undefined>} [texts] @param {(text: string) => string} clean */
export function filledTexts(texts = {}, clean = (text) => text.trim()) {
  const entries = Object.entries(texts).map(([tag, text]) => /** @type {const} */ ([tag, clean(text ?? "")]));
  return Object.fromEntries(entries.filter(([, text]) => text));
}

/** Removes blank texts, and what does not belong to the field's format. @param {bots.BotField} typed @returns {bots.BotField} */
export function cleanField({ name, label, format, pattern, choices, questions }) {
  return {
    name: oneLine(name),
    label: oneLine(label),
    format,
    pattern: format === "FIELD_FORMAT_PATTERN" ? pattern.trim() : "",
    choices: format === "FIELD_FORMAT_CHOICE" ? choices.map(oneLine).filter(Boolean) : [],
    questions: filledTexts(questions, oneLine),
  };
}

/** @param {{value: bots.BotField, number: number, options: Options, onChange: (value: bots.BotField) => void, onRemove: () => void}} props */
function FieldCard({ value, number, options: { shown, isProcedure }, onChange, onRemove }) {
  /** @param {(text: string) => Partial<bots.BotField>} change */
  const edit = (change) => (/** @type {{currentTarget: HTMLInputElement}} */ event) =>
    onChange({ ...value, ...change(event.currentTarget.value) });
  const title = `${t("fieldName")} ${number}`;
  const nameKey = isProcedure ? "label" : "name";
  return html`<div class="bot-field fields" role="group" aria-label=${title}>
    <${Field} label=${common("name")} required=${!isProcedure} maxlength=${LIMITS["bots.BotField.name.bytes"]} dir="auto" autocomplete="off" value=${value[nameKey]}
      onInput=${edit((text) => ({ [nameKey]: text }))} />
    <${Select} label=${t("format")} value=${FORMATS.find((known) => known === value.format) ?? FORMATS[0]}
      options=${FORMATS.map((format) => [format, t(format)])}
      onChange=${(/** @type {bots.FieldFormat} */ format) => onChange({ ...value, format })} />
    ${
      value.format === "FIELD_FORMAT_PATTERN" &&
      html`<${Field} label=${t("pattern")} hint=${t("patternHint")} required maxlength=${LIMITS["bots.BotField.pattern.bytes"]} dir="ltr" autocomplete="off"
        value=${value.pattern} onInput=${edit((pattern) => ({ pattern }))} />`
    }
    ${
      value.format === "FIELD_FORMAT_CHOICE" &&
      html`<${Field} as="textarea" rows="3" label=${t("choices")} hint=${t("choicesHint")} required dir="auto"
        value=${value.choices.join("\n")} onInput=${edit((text) => ({ choices: text.split("\n") }))} />`
    }
    <${Field} as="textarea" rows="2" label=${t("questionIn", { language: LANGUAGES[shown] ?? shown })} lang=${shown} dir="auto"
      value=${value.questions[shown] ?? ""} onInput=${edit((text) => ({ questions: { ...value.questions, [shown]: text } }))} />
    ${
      isProcedure &&
      html`<${Field} label=${t("placeholder")} hint=${t("placeholderHint", { placeholder: `{${value.name || "order_number"}}` })}
        required maxlength=${LIMITS["bots.BotField.name.bytes"]} pattern="[a-z0-9_]+" dir="ltr" autocomplete="off" value=${value.name} onInput=${edit((name) => ({ name }))} />`
    }
    <button type="button" class="btn small ghost" aria-label=${common("removeNamed", { name: title })} onClick=${onRemove}>
      ${icon("trash-2")}${common("remove")}
    </button>
  </div>`;
}

/** @param {import("../../components/forms/form-controls.js").ControlProps<bots.BotField[]>} props */
function FieldCards({ spec, value: fields, onChange }) {
  const options = /** @type {Options} */ (spec.attributes);
  const group = useRef(/** @type {HTMLElement | null} */ (null));
  const focusAt = useRef(-1);
  useLayoutEffect(() => {
    const target = group.current?.querySelectorAll(":scope > div")[focusAt.current]?.querySelector("input, button");
    if (target instanceof HTMLElement) target.focus();
    focusAt.current = -1;
  });
  /** Changes the list, and moves the focus to a field, or to the button after the last one. @param {bots.BotField[]} next @param {number} at */
  const rearrange = (next, at) => {
    focusAt.current = at;
    onChange(next);
  };
  return html`<fieldset ref=${group}>
    <legend>${spec.label}</legend>
    ${fields.map(
      (value, at) => html`<${FieldCard} value=${value} number=${at + 1} options=${options}
        onChange=${(/** @type {bots.BotField} */ next) => onChange(fields.with(at, next))} onRemove=${() => rearrange(fields.toSpliced(at, 1), at)} />`,
    )}
    <div><button type="button" class="btn small" disabled=${fields.length >= options.max}
      onClick=${() => rearrange([...fields, BLANK_FIELD], fields.length)}>${icon("plus")}${t("addField")}</button></div>
    <small class="muted sm">${spec.hint}</small>
  </fieldset>`;
}

/** @param {Options} options */
export function fieldsField(options) {
  const hint = t(options.isProcedure ? "procedureFieldsHint" : "fieldsHint");
  return field("fields", t("fields"), { kind: "rows", Control: FieldCards, hint, attributes: options });
}
