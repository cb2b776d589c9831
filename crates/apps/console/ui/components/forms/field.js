import { html, useId } from "../../lib/preact.js";

/** @typedef {import("../../vendor/preact.js").InputHTMLAttributes} InputAttributes */
/** @typedef {import("../../vendor/preact.js").TextareaHTMLAttributes} TextareaAttributes */
/** @typedef {{[Name in keyof InputAttributes | keyof TextareaAttributes | "list"]?: unknown}} ControlAttributes */

/**
 * A labeled form control. `as` selects `input`, `select` or `textarea`, and other properties go to that element.
 * @param {{label: string, hint?: string, error?: string, as?: "input" | "select" | "textarea",
 *   children?: import("../../lib/preact.js").Children} & ControlAttributes} props
 */
export function Field({ label, hint, error, as = "input", children, ...control }) {
  const id = useId();
  const note = error || hint;
  return html`<div class="field">
    <label for=${id}>${label}</label>
    <span class="input">
      <${as} id=${id} aria-invalid=${error ? "true" : undefined} aria-describedby=${note ? `${id}-note` : undefined} ...${control}>${children}<//>
    </span>
    ${note && html`<small id="${id}-note" class=${error ? "toned bad" : "muted"}>${note}</small>`}
  </div>`;
}

/**
 * A labeled select that reports each choice at once. An option is a value and its text.
 * @template {string} Value
 * @param {{label: string, value: Value, options: string[][], onChange: (value: Value) => void}} props
 */
export function Select({ label, value, options, onChange }) {
  /** @param {{currentTarget: HTMLSelectElement}} event */
  const onInput = (event) => onChange(/** @type {Value} */ (event.currentTarget.value));
  return html`<${Field} as="select" label=${label} value=${value} onInput=${onInput}>
    ${options.map(([option, text]) => html`<option key=${option} value=${option}>${text}</option>`)}
  <//>`;
}

/** A labeled checkbox. @param {{label: string} & ControlAttributes} props */
export function Checkbox({ label, ...control }) {
  return html`<label class="checkbox"><input type="checkbox" ...${control} />${label}</label>`;
}
