// The controls for what happens to a caller: a step, and the menus that steps can lead to.

import { Field } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { newId } from "../../lib/api/connection.js";
import { html } from "../../lib/preact.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { t as routing } from "../routing/messages.js";
import { t } from "./messages.js";
import { NO_PROMPT, completeStep, freeKeys } from "./model.js";
import { PromptControl } from "./prompt.js";

/** @typedef {import("../../components/forms/draft.js").Option} Option */
/** @typedef {import("./model.js").Menu} Menu */
/** @typedef {import("./model.js").Step} Step */
/** @typedef {{currentTarget: HTMLInputElement}} ControlEvent */
/**
 * What the controls of a line's form have in common.
 * @typedef {object} LineContext
 * @property {Option[]} queues
 * @property {Option[]} languages
 * @property {Menu[]} menus
 * @property {boolean} canSpeak True if a model endpoint can read out a text.
 * @property {import("./problems.js").ProblemAt} problemAt
 */
/** @template T @typedef {{label: string, path: string, context: LineContext, value: T, onChange: (value: T) => void}} PartProps */

const MENUS_MAX = LIMITS["voice.Line.menus.items"];
const STEP_KINDS = LISTS["voice.Step.Kind"];

/**
 * A text field, or with `options` a select.
 * @param {PartProps<string> & {options?: string[][], required?: boolean, hint?: string, type?: string}} props
 */
function Entry({ path, context, options, onChange, ...control }) {
  const error = context.problemAt(path, control.label);
  const onInput = (/** @type {ControlEvent} */ event) => onChange(event.currentTarget.value);
  if (!options) return html`<${Field} autocomplete="off" error=${error} onInput=${onInput} ...${control} />`;
  const isKnown = options.some(([value]) => value === control.value);
  const all = isKnown ? options : [[control.value, control.value], ...options];
  return html`<${Field} as="select" error=${error} onInput=${onInput} ...${control}>
    ${all.map(([value, text]) => html`<option key=${value} value=${value}>${text}</option>`)}
  <//>`;
}

/** @param {{step: Step, path: string, context: LineContext, onChange: (target: string) => void}} props */
function Target({ step: { kind, target }, ...entry }) {
  if (kind === "KIND_HANG_UP") return null;
  if (kind === "KIND_FORWARD")
    return html`<${Entry} label=${t("outsideNumber")} hint=${t("outsideNumberHint")} type="tel" required value=${target} ...${entry} />`;
  if (kind === "KIND_MENU") {
    const { menus } = entry.context;
    const options = [["", ""], ...menus.map(({ id, name }, at) => [id, name || t("menuNumber", { number: at + 1 })])];
    // A step whose menu was removed needs a new choice.
    const value = menus.some(({ id }) => id === target) ? target : "";
    const hint = menus.length === 0 ? t("noMenus") : undefined;
    return html`<${Entry} label=${t("menu")} hint=${hint} options=${options} required value=${value} ...${entry} />`;
  }
  const options = [["", t("usualQueue")], ...entry.context.queues];
  return html`<${Entry} label=${routing("queue")} options=${options} value=${target} ...${entry} />`;
}

/** @param {PartProps<Step> & {promptLabel: string}} props */
function StepFields({ promptLabel, label, path, context, value: step, onChange }) {
  const change = (/** @type {Partial<Step>} */ part) => onChange({ ...step, ...part });
  return html`
    <${Entry} label=${label} path="${path}.kind" context=${context} value=${step.kind} options=${STEP_KINDS.map((kind) => [kind, t(kind)])}
      onChange=${(kind) => change({ kind: /** @type {Step["kind"]} */ (kind), target: "" })} />
    <${Target} step=${step} path="${path}.target" context=${context} onChange=${(target) => change({ target })} />
    <${Entry} label=${t("switchLanguage")} path="${path}.language" context=${context} value=${step.language}
      options=${[["", t("sameLanguage")], ...context.languages]} onChange=${(language) => change({ language })} />
    <${PromptControl} label=${promptLabel} canSpeak=${context.canSpeak} error=${context.problemAt(`${path}.prompt`, promptLabel)}
      value=${step.prompt} onChange=${(prompt) => change({ prompt })} />`;
}

/** @param {{label: string, onRemove?: () => void, children: import("../../lib/preact.js").Children}} props */
function Box({ label, onRemove, children }) {
  return html`<fieldset class="voice-box">
    <legend>${label}</legend>
    ${
      onRemove &&
      html`<button type="button" class="btn small square ghost" aria-label=${common("removeNamed", { name: label })}
        onClick=${onRemove}>${icon("trash-2")}</button>`
    }
    <div class="fields">${children}</div>
  </fieldset>`;
}

/** @param {PartProps<import("./model.js").MenuKey> & {keys: string[], onRemove: () => void}} props */
function KeyFields({ keys, label, path, context, value: option, onChange, onRemove }) {
  return html`<${Box} label=${label} onRemove=${onRemove}>
    <${Entry} label=${t("key")} path="${path}.key" context=${context} value=${option.key} options=${keys.map((key) => [key, key])}
      onChange=${(key) => onChange({ ...option, key })} />
    <${Entry} label=${t("keyLabel")} path="${path}.label" context=${context} required value=${option.label}
      onChange=${(text) => onChange({ ...option, label: text })} />
    <${StepFields} label=${t("then")} promptLabel=${t("playFirst")} path="${path}.step" context=${context} value=${option.step}
      onChange=${(step) => onChange({ ...option, step })} />
  <//>`;
}

/** @param {PartProps<Menu> & {onRemove: () => void}} props */
function MenuFields({ label, path, context, value: menu, onChange, onRemove }) {
  const { options } = menu;
  const change = (/** @type {Partial<Menu>} */ part) => onChange({ ...menu, ...part });
  const keys = freeKeys(menu);
  const addKey = () =>
    change({ options: [...options, { id: newId(), key: keys[0] ?? "", label: "", step: completeStep() }] });
  return html`<${Box} label=${label} onRemove=${onRemove}>
    <${Entry} label=${shared("name")} hint=${t("menuNameHint")} path="${path}.name" context=${context} required value=${menu.name}
      onChange=${(name) => change({ name })} />
    <${PromptControl} label=${t("question")} isRequired canSpeak=${context.canSpeak} error=${context.problemAt(`${path}.prompt`, t("question"))}
      value=${menu.prompt} onChange=${(prompt) => change({ prompt })} />
    ${options.map(
      (option, at) => html`<${KeyFields} key=${option.id} label=${t("keyNamed", { key: option.key })} keys=${keys}
        path="${path}.options.${at}" context=${context} value=${option} onChange=${(next) => change({ options: options.with(at, next) })}
        onRemove=${() => change({ options: options.toSpliced(at, 1) })} />`,
    )}
    <div class="row full">
      <button type="button" class="btn small" disabled=${keys.length === 0} onClick=${addKey}>${icon("plus")}${t("addKey")}</button>
      ${options.length === 0 && html`<small class="grow muted sm">${t("digitsHint")}</small>`}
    </div>
    <${Box} label=${t(options.length === 0 ? "afterDigits" : "afterMistakes")}>
      <${StepFields} label=${t("then")} promptLabel=${t("playFirst")} path="${path}.otherwise" context=${context} value=${menu.otherwise}
        onChange=${(otherwise) => change({ otherwise })} />
    <//>
  <//>`;
}

/** @param {import("../../components/forms/draft.js").FieldSpec} spec */
const contextOf = (spec) => /** @type {LineContext} */ (spec.attributes?.context);

/** The field's label names the step's prompt. @param {import("../../components/forms/form-controls.js").ControlProps<Step>} props */
export function StepControl({ spec, value, onChange }) {
  return html`<${StepFields} label=${t("then")} promptLabel=${spec.label} path=${spec.path.join(".")} context=${contextOf(spec)}
    value=${value} onChange=${onChange} />`;
}

/** @param {import("../../components/forms/form-controls.js").ControlProps<Menu[]>} props */
export function MenusControl({ spec, value: menus, onChange }) {
  const add = () =>
    onChange([...menus, { id: newId(), name: "", prompt: NO_PROMPT, options: [], otherwise: completeStep() }]);
  return html`
    ${menus.map(
      (menu, at) => html`<${MenuFields} key=${menu.id} label=${t("menuNumber", { number: at + 1 })} path="menus.${at}"
        context=${contextOf(spec)} value=${menu} onChange=${(next) => onChange(menus.with(at, next))}
        onRemove=${() => onChange(menus.toSpliced(at, 1))} />`,
    )}
    <div class="full">
      <button type="button" class="btn small" disabled=${menus.length >= MENUS_MAX} onClick=${add}>${icon("plus")}${t("addMenu")}</button>
    </div>`;
}
