// The rows of conditions and of actions, which the forms of rules and macros share.

import { field } from "../../components/forms/draft.js";
import { Field, Select } from "../../components/forms/field.js";
import { Controls } from "../../components/forms/form-controls.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { catalog } from "../../inbox/ticket/data.js";
import { REQUIRED } from "../../inbox/ticket/fields.js";
import { variableList } from "../../lib/lists.js";
import { html } from "../../lib/preact.js";
import { LISTS } from "../../lib/server.js";
import { t } from "./messages.js";
import { FIELD_PREFIX, THE_CALLER, splitValues } from "./model.js";
import { actionName, actionOptions, conditionOptions, customField, enumText, fieldName, isTimed } from "./words.js";

/** `typed` is the text of `values` as the user has entered it. @typedef {import("./words.js").Condition & {typed?: string}} Condition */
/** @typedef {import("../../components/forms/draft.js").FieldSpec} FieldSpec */
/** @typedef {import("./model.js").ActionRows} ActionRows */

const FIELDS = LISTS["tickets.ConditionField"].filter((field) => field !== "CONDITION_FIELD_CUSTOM");
const ACTIONS = [
  ...["reply", "note", "assignee", "queue", "addTags", "removeTags", "priority", "type", "status", "snooze"],
  ...["keepOpen", "notify", "webhook", "level", "subject"],
];
/** A ticket can get only one of these. */
const STATUS_ACTIONS = ["status", "snooze", "keepOpen"];
const VARIABLES = variableList(LISTS["tickets.RULE_VARIABLES"]);

/** Returns true if a trigger has what a condition examines. A macro has no trigger. @param {Condition} condition @param {string | undefined} trigger */
export function fitsTrigger({ field: examined }, trigger = "") {
  if (examined === "CONDITION_FIELD_TEXT") return /_(CREATED|CUSTOMER_WROTE|CUSTOMER_REPLIED)$/.test(trigger);
  if (examined === "CONDITION_FIELD_DISPOSITION") return trigger === "RULE_TRIGGER_DISPOSITION_SET";
  return examined !== "CONDITION_FIELD_HOURS" || !isTimed(trigger);
}

/** @param {Condition} condition */
export const needsValues = ({ comparison }) => !/_IS_(SET|EMPTY)$/.test(comparison ?? "");

/** @param {Condition} condition */
function comparisonsOf(condition) {
  const examined = condition.field ?? "";
  const kind = examined === "CONDITION_FIELD_CUSTOM" ? customField(condition.key)?.kind : undefined;
  const names = ["IS", "IS_NOT"];
  if (/_(TEXT|SUBJECT|SENDER)$/.test(examined) || kind === "FIELD_KIND_TEXT") names.unshift("CONTAINS", "LACKS");
  if (kind === "FIELD_KIND_NUMBER" || kind === "FIELD_KIND_DATE") names.push("ABOVE", "BELOW");
  if (kind || /_(TAGS|ASSIGNEE|LEVEL|LANGUAGE)$/.test(examined)) names.push("IS_SET", "IS_EMPTY");
  return names.map((name) => /** @type {tickets.Comparison} */ (`COMPARISON_${name}`));
}

/** Returns a new condition for everything that can be examined with a trigger. @param {string | undefined} trigger @returns {Condition[]} */
function blankConditions(trigger) {
  const hours = catalog.value?.hours ?? [];
  const blanks = /** @type {Condition[]} */ ([
    ...FIELDS.map((field) => ({ field })),
    ...(catalog.value?.settings?.fields ?? []).map(({ key }) => ({ field: "CONDITION_FIELD_CUSTOM", key })),
    ...hours.map((key) => ({ field: "CONDITION_FIELD_HOURS", key })),
  ]);
  return blanks
    .filter((blank) => fitsTrigger(blank, trigger))
    .map((blank) => ({ ...blank, comparison: comparisonsOf(blank)[0], values: [] }));
}

/** One control whose value the caller keeps. @param {{spec: FieldSpec, value: unknown, onChange: (value: string | string[]) => void}} props */
function Control({ spec, value, onChange }) {
  /** @type {import("../../components/forms/draft.js").Draft} */
  const draft = {
    changes: [],
    values: {},
    input: () => value ?? "",
    set: (_, next) => onChange(/** @type {string | string[]} */ (next)),
    reset() {},
  };
  return html`<${Controls} fields=${[spec]} draft=${draft} />`;
}

/** @param {string} name @param {() => void} onClick */
function removeButton(name, onClick) {
  return html`<button type="button" class="btn square ghost" aria-label=${common("removeNamed", { name })} onClick=${onClick}>${icon("trash-2")}</button>`;
}

/** A select that adds a row, and then shows its prompt again. @param {{label: string, options: string[][], onAdd: (value: string) => void}} props */
function AddRow({ label, options, onAdd }) {
  /** @param {{currentTarget: HTMLSelectElement}} event */
  function add({ currentTarget: select }) {
    if (select.value) onAdd(select.value);
    select.value = "";
  }
  return html`<span class="input add-row">${icon("plus", "s")}<select aria-label=${label} onChange=${add}>
    <option value="">${label}</option>
    ${options.map(([value, text]) => html`<option key=${value} value=${value}>${text}</option>`)}
  </select></span>`;
}

/** @param {{condition: Condition, onChange: (condition: Condition) => void}} props */
function ConditionValues({ condition, onChange }) {
  const { values = [], typed = values.join(", ") } = condition;
  const label = t("valuesOf", { name: fieldName(condition) });
  const options = conditionOptions(condition);
  if (options) {
    const spec = field("values", label, { kind: "checks", options });
    return html`<${Control} spec=${spec} value=${values} onChange=${(next) => onChange({ ...condition, values: [next].flat() })} />`;
  }
  const isDate = condition.field === "CONDITION_FIELD_CUSTOM" && customField(condition.key)?.kind === "FIELD_KIND_DATE";
  /** @param {{currentTarget: HTMLInputElement}} event */
  const onInput = ({ currentTarget: { value } }) =>
    onChange({ ...condition, typed: value, values: splitValues(value) });
  const hint = t(condition.field === "CONDITION_FIELD_SENDER" ? "senderHint" : "valuesHint");
  return html`<${Field} label=${label} hint=${isDate ? undefined : hint} type=${isDate ? "date" : "text"} required value=${typed} onInput=${onInput} />`;
}

/** @param {{title: string, addLabel: string, trigger?: string, conditions: Condition[], onChange: (conditions: Condition[]) => void}} props */
export function Conditions({ title, addLabel, trigger, conditions, onChange }) {
  const blanks = blankConditions(trigger);
  /** @param {Condition} condition @param {number} at */
  function row(condition, at) {
    const name = fieldName(condition);
    const change = (/** @type {Condition} */ next) => onChange(conditions.with(at, next));
    const comparison = condition.comparison ?? "COMPARISON_IS";
    const comparisons = [...new Set([...comparisonsOf(condition), comparison])].map((value) => [
      value,
      enumText(value),
    ]);
    return html`<div class="rule-row condition">
      <${Select} label=${name} value=${comparison} options=${comparisons} onChange=${(next) => change({ ...condition, comparison: next })} />
      <div>${needsValues(condition) && html`<${ConditionValues} condition=${condition} onChange=${change} />`}</div>
      ${removeButton(name, () => onChange(conditions.toSpliced(at, 1)))}
    </div>`;
  }
  return html`<fieldset class="rule-part"><legend>${title}</legend>
    ${conditions.map(row)}
    <${AddRow} label=${addLabel} options=${blanks.map((blank, at) => [String(at), fieldName(blank)])}
      onAdd=${(at) => onChange([...conditions, ...blanks.slice(Number(at), Number(at) + 1)])} />
  </fieldset>`;
}

/** @param {string} kind @param {boolean} isMacro @returns {FieldSpec} */
function actionField(kind, isMacro) {
  const label = actionName(kind);
  const options = actionOptions(kind)?.filter(([value]) => isMacro || value !== THE_CALLER);
  if (kind === "reply" || kind === "note") {
    const hints = [t("variablesHint", { variables: VARIABLES }), kind === "reply" && !isMacro && t("automaticHint")];
    return field([kind], label, {
      kind: "textarea",
      hint: hints.filter(Boolean).join(" "),
      attributes: { required: true, rows: 4 },
    });
  }
  if (kind === "notify") return field([kind], label, { kind: "checks", options });
  const mayClear = kind === "level" || kind.startsWith(FIELD_PREFIX);
  const isDate = mayClear && customField(kind.slice(FIELD_PREFIX.length))?.kind === "FIELD_KIND_DATE";
  const hint = kind === "webhook" ? t("webhookHint") : kind.endsWith("Tags") ? t("tagsHint") : undefined;
  const attributes = mayClear ? (isDate ? { type: "date" } : {}) : options ? { required: true } : REQUIRED;
  return field([kind], label, { hint, attributes, options: options && [["", "–"], ...options] });
}

/** @param {{rows: ActionRows, isMacro: boolean, onChange: (rows: ActionRows) => void}} props */
export function Actions({ rows, isMacro, onChange }) {
  const custom = (catalog.value?.settings?.fields ?? []).map(({ key }) => FIELD_PREFIX + key);
  const hasStatus = STATUS_ACTIONS.some((kind) => kind in rows);
  const others = [...ACTIONS, ...custom].filter(
    (kind) => !(kind in rows) && !(hasStatus && STATUS_ACTIONS.includes(kind)),
  );
  const remove = (/** @type {string} */ kind) =>
    onChange(Object.fromEntries(Object.entries(rows).filter(([other]) => other !== kind)));
  return html`<fieldset class="rule-part"><legend>${t("then")}</legend>
    ${Object.entries(rows).map(
      ([kind, value]) => html`<div key=${kind} class="rule-row">
        ${
          kind === "keepOpen"
            ? html`<p>${actionName(kind)}</p>`
            : html`<${Control} spec=${actionField(kind, isMacro)} value=${value} onChange=${(next) => onChange({ ...rows, [kind]: next })} />`
        }
        ${removeButton(actionName(kind), () => remove(kind))}
      </div>`,
    )}
    <${AddRow} label=${t("addAction")} options=${others.map((kind) => [kind, actionName(kind)])}
      onAdd=${(kind) => onChange({ ...rows, [kind]: kind === "notify" ? [] : "" })} />
  </fieldset>`;
}
