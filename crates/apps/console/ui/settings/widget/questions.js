// The editors of the pre-chat form's own questions, and of their translations.

import { Checkbox, Field, Select } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { stripBidiControls } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { t } from "./messages.js";

/** @typedef {Input<widget.PreChatField>} Question */
/** @typedef {{currentTarget: HTMLInputElement}} ControlEvent */

/** The limit of the API. */
const QUESTIONS_MAX = LIMITS["widget.WidgetAppearance.fields.items"];
const KINDS = LISTS["widget.PreChatFieldKind"];

/** @param {{question: Question, number: number, isRepeated: boolean, onChange: (question: Question) => void, onRemove: () => void}} props */
function QuestionEditor({ question, number, isRepeated, onChange, onRemove }) {
  const { label = "", kind = KINDS[0], required, choices = [] } = question;
  return html`<div class="widget-question">
    <div class="pair">
      <${Field} label=${t("question", { number })} value=${label} required maxlength="80" dir="auto" placeholder=${t("questionExample")}
        error=${isRepeated ? t("questionRepeated") : undefined}
        onInput=${(/** @type {ControlEvent} */ event) => onChange({ ...question, label: event.currentTarget.value })} />
      <${Select} label=${t("answerKind")} value=${kind} options=${KINDS.map((value) => [value, t(value)])}
        onChange=${(/** @type {widget.PreChatFieldKind} */ next) => onChange({ ...question, kind: next })} />
    </div>
    ${
      kind === "PRE_CHAT_FIELD_KIND_CHOICE" &&
      html`<${Field} as="textarea" label=${t("choices")} value=${choices.join("\n")} required rows="3" dir="auto"
        onInput=${(/** @type {ControlEvent} */ event) => onChange({ ...question, choices: event.currentTarget.value.split("\n") })} />`
    }
    <div class="row">
      <${Checkbox} label=${t("required")} checked=${!!required} onChange=${() => onChange({ ...question, required: !required })} />
      <button type="button" class="btn small ghost end" onClick=${onRemove}>${icon("trash-2")}${t("removeQuestion", { number })}</button>
    </div>
  </div>`;
}

/** @param {{questions: Question[], onChange: (questions: Question[]) => void}} props */
export function Questions({ questions, onChange }) {
  const labels = questions.map(({ label = "" }) => label.trim());
  return html`${questions.map(
    (question, at) => html`<${QuestionEditor} question=${question} number=${at + 1}
      isRepeated=${!!labels[at] && labels.indexOf(labels[at] ?? "") < at}
      onChange=${(/** @type {Question} */ next) => onChange(questions.with(at, next))} onRemove=${() => onChange(questions.toSpliced(at, 1))} />`,
  )}
  <div>
    <button type="button" class="btn small" disabled=${questions.length >= QUESTIONS_MAX}
      onClick=${() => onChange([...questions, { label: "", kind: KINDS[0] }])}>${icon("plus")}${t("addQuestion")}</button>
  </div>`;
}

/** @param {{originals: string[], language: string, value: Record<string, string>, onChange: (value: Record<string, string>) => void}} props */
export function Translations({ originals, language, value, onChange }) {
  const translations = new Map(Object.entries(value));
  return originals.map(
    (
      original,
    ) => html`<${Field} key=${original} label=${t("translationOf", { text: original })} lang=${language} dir="auto" maxlength="340"
      value=${translations.get(original) ?? ""} placeholder=${stripBidiControls(original)}
      onInput=${(/** @type {ControlEvent} */ event) => onChange({ ...value, [original]: event.currentTarget.value })} />`,
  );
}
