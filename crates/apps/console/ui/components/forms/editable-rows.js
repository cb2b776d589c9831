// The control for a list of small records, such as templates, with one row for each.

import { stripBidiControls } from "../../lib/i18n.js";
import { html, useLayoutEffect, useRef } from "../../lib/preact.js";
import { icon } from "../icon.js";
import { t } from "../messages.js";

/** @typedef {Record<string, string>} Row */
/**
 * @typedef {object} RowColumn
 * @property {string} key
 * @property {string} label
 * @property {number} [share] Its part of the row's width. The default is 1.
 * @property {import("./draft.js").Option[]} [options]
 * @property {boolean} [isMultiline]
 * @property {boolean} [isBelow] Puts an optional column on a second line, under a label of its own.
 * @property {Record<string, unknown>} [attributes]
 */
/** @typedef {{columns: RowColumn[], addLabel: string, max: number, blank?: Row, isOrdered?: boolean}} RowsSpec */

/** @param {RowColumn} column */
const width = ({ share = 1 }) => ({ flex: `${share} 1 0px` });

/** @param {{column: RowColumn, number: number, value: string, onChange: (value: string) => void}} props */
function Cell({ column, number, value, onChange }) {
  const { options, isMultiline, label, attributes } = column;
  const onInput = (/** @type {{currentTarget: HTMLInputElement}} */ event) => onChange(event.currentTarget.value);
  // A stored value that is no longer among the options must not be dropped silently.
  const choices = options && (options.some(([known]) => known === value) ? options : [[value, value], ...options]);
  return html`<span class="input" style=${width(column)}>
    <${choices ? "select" : isMultiline ? "textarea" : "input"} aria-label="${label} ${number}" autocomplete="off" value=${value}
      onInput=${onInput} ...${attributes}>
      ${choices?.map(([choice, text]) => html`<option key=${choice} value=${choice}>${stripBidiControls(text ?? "")}</option>`)}
    <//>
  </span>`;
}

/** @param {import("./form-controls.js").ControlProps<Row[]>} props */
export function Rows({ spec, value: rows, onChange }) {
  const { columns: all, addLabel, max, blank = {}, isOrdered } = /** @type {RowsSpec} */ (spec.rows);
  const columns = all.filter(({ isBelow }) => !isBelow);
  const below = all.filter(({ isBelow }) => isBelow);
  const group = useRef(/** @type {HTMLElement | null} */ (null));
  const focusAt = useRef(-1);
  useLayoutEffect(() => {
    const target = group.current
      ?.querySelectorAll("[data-row]")
      [focusAt.current]?.querySelector("input, select, textarea, button");
    if (target instanceof HTMLElement) target.focus();
    focusAt.current = -1;
  });
  /** Changes the list, and moves the focus to a row, or to the button after the last one. @param {Row[]} next @param {number} at */
  const rearrange = (next, at) => {
    focusAt.current = at;
    onChange(next);
  };
  const spacer = html`<span class="spacer" />`;
  /** @param {RowColumn[]} shown */
  const headings = (shown) => html`<div class="row muted sm" aria-hidden="true">
    ${shown.map((column) => html`<span class="clip" style=${{ ...width(column), paddingInline: "0 22px" }}>${column.label}</span>`)}
    ${isOrdered && spacer}${spacer}
  </div>`;
  /** @param {Row} row @param {number} at */
  function line(row, at) {
    const name = `${columns[0]?.label} ${at + 1}`;
    /** @param {RowColumn} column */
    const cell = (column) => html`<${Cell} column=${column} number=${at + 1} value=${row[column.key] ?? ""}
      onChange=${(/** @type {string} */ text) => onChange(rows.with(at, { ...row, [column.key]: text }))} />`;
    return html`${columns.length > 1 && (at === 0 || below.length > 0) && headings(columns)}
    <div class="row top" data-row>
      ${columns.map(cell)}
      ${
        isOrdered &&
        (at === 0
          ? spacer
          : html`<button type="button" class="btn square ghost" aria-label=${t("moveUp", { name })}
            onClick=${() => rearrange(rows.toSpliced(at, 1).toSpliced(at - 1, 0, row), at - 1)}>${icon("arrow-up")}</button>`)
      }
      <button type="button" class="btn square ghost" aria-label=${t("removeNamed", { name })}
        onClick=${() => rearrange(rows.toSpliced(at, 1), at)}>${icon("trash-2")}</button>
    </div>
    ${below.length > 0 && html`${headings(below)}<div class="row top below">${below.map(cell)}${spacer}</div>`}`;
  }
  return html`<fieldset ref=${group} class="editable-rows">
    <legend>${spec.label}</legend>
    ${rows.map(line)}
    <div data-row>
      <button type="button" class="btn small" disabled=${rows.length >= max} onClick=${() => rearrange([...rows, blank], rows.length)}>
        ${icon("plus")}${addLabel}
      </button>
    </div>
    ${spec.hint && html`<small class="muted sm">${spec.hint}</small>`}
  </fieldset>`;
}
