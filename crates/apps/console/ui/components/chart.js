// A chart of one or more series over shared categories, such as the half hours of a day.
//
// The plot is one tab stop: the arrow keys, Home and End move through the categories, and Enter
// selects one. "View as table" shows the same values as text.

import { UNKNOWN, number } from "../lib/format.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";

/**
 * @typedef {object} Series
 * @property {string} name Its name in the legend, the tooltip and the table.
 * @property {"line" | "dashed" | "bar" | "band"} kind Bars are stacked, with the first at the bottom. A band spans `lows` to `values`.
 * @property {(number | undefined)[]} values One value per category, at least zero. An undefined value leaves a gap.
 * @property {(number | undefined)[]} [lows] The lower edge of a band.
 * @property {"accent" | "blue" | "teal" | "violet" | "rose" | "ok" | "warn" | "bad" | "neutral" | "ink"} [tone] The default is `accent`.
 * @property {"soft" | "outline"} [fill] Draws a bar pale, or pale with a border.
 */

/**
 * @typedef {object} ChartProps
 * @property {string} label The chart's accessible name.
 * @property {string[]} labels The name of each category, for the tooltip and the table.
 * @property {Series[]} series
 * @property {string[]} [ticks] Shorter names for the horizontal axis. Only those that fit are shown, and an empty one never is.
 * @property {(value: number) => string} [format] Formats a value. The default is a number with at most one decimal.
 * @property {number} [height] The plot's height in pixels. The default is 220.
 * @property {number} [max] The top of the vertical axis, such as 1 for shares. The default fits the values.
 * @property {number} [marker] The category at which a vertical rule is drawn, such as the current interval.
 * @property {(index: number) => string | undefined} [note] An extra line for a category's tooltip.
 * @property {(index: number) => void} [onSelect] Called when a category is clicked.
 */

/** Positions in pixels. `x` is the center of a category. @typedef {{x: (index: number) => number, y: (value: number) => number, slot: number}} Scale */

const [TOP, RIGHT, BOTTOM, CHARACTER_PX] = [8, 4, 22, 6.6];
/** Numbers of categories between axis labels, which divide hours, days and weeks evenly. */
const STRIDES = [1, 2, 4, 6, 8, 12, 24, 48, 96];

/** Returns the values of the grid lines: round numbers from zero to at least `top`. @param {number} top */
function gridValues(top) {
  const magnitude = 10 ** Math.floor(Math.log10(top / 5));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude * 5 >= top) ?? 10);
  return Array.from({ length: Math.ceil(top / step - 1e-9) + 1 }, (_, at) => at * step);
}

/** Returns the height of the stacked bars at a category. @param {Series[]} series @param {number} index */
const stacked = (series, index) =>
  series.reduce((sum, { kind, values }) => sum + (kind === "bar" ? (values[index] ?? 0) : 0), 0);

/** Returns the runs of consecutive categories that have a value. @param {Series["values"]} values */
function runsOf(values) {
  const runs = /** @type {number[][]} */ ([]);
  values.forEach((value, at) => {
    if (value === undefined) return;
    if (values[at - 1] === undefined) runs.push([]);
    runs.at(-1)?.push(at);
  });
  return runs;
}

/** Returns the SVG path of a series. @param {Series} series @param {Series[]} below The series before it. @param {Scale} scale */
function pathOf({ kind, values, lows = [] }, below, { x, y, slot }) {
  const points = (/** @type {number[]} */ run, /** @type {Series["values"]} */ edge) =>
    run.map((at) => `${x(at).toFixed(1)},${y(edge[at] ?? 0).toFixed(1)}`).join(" ");
  if (kind === "band")
    return runsOf(values)
      .map((run) => `M${points(run, values)} ${points([...run].reverse(), lows)}Z`)
      .join("");
  if (kind !== "bar")
    return runsOf(values)
      .map((run) => `M${points(run, values)}${run.length === 1 ? "m-1,0h2" : ""}`)
      .join("");
  const width = Math.min(48, slot * 0.78);
  return values
    .map((value, at) => {
      const base = stacked(below, at);
      return value
        ? `M${(x(at) - width / 2).toFixed(1)},${y(base).toFixed(1)}V${y(base + value).toFixed(1)}h${width.toFixed(1)}V${y(base).toFixed(1)}Z`
        : "";
    })
    .join("");
}

/** @param {Series} series */
const classOf = ({ kind, tone = "accent", fill }) => `chart-${kind} ${tone} ${fill ? `chart-${fill}` : ""}`;

/** @param {Series} series @param {number} index @param {(value: number) => string} format */
function valueText({ values, lows }, index, format) {
  const [value, low] = [values[index], lows?.[index]];
  return value === undefined ? UNKNOWN : low === undefined ? format(value) : `${format(low)}–${format(value)}`;
}

/** Returns the categories whose axis labels fit. @param {string[]} ticks @param {number} slot */
function shownTicks(ticks, slot) {
  const named = ticks.flatMap((tick, at) => (tick ? [at] : []));
  const needed =
    (Math.max(0, ...ticks.map((tick) => tick.length)) * CHARACTER_PX + 24) /
    ((slot * ticks.length) / Math.max(1, named.length));
  const stride = STRIDES.find((candidate) => candidate >= needed) ?? Math.ceil(needed);
  return named.filter((_, at) => at % stride === 0);
}

/** Tracks the width of an element, in pixels. */
function useWidth() {
  const ref = useRef(/** @type {HTMLDivElement | null} */ (null));
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry?.contentRect.width ?? 0));
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return { ref, width };
}

/** @param {ChartProps & {format: (value: number) => string, height: number}} props */
function Plot({ label, labels, series, ticks = labels, format, height, max, marker, note, onSelect }) {
  const { ref, width } = useWidth();
  const [pointed, setPointed] = useState(/** @type {number | undefined} */ (undefined));
  const active = pointed !== undefined && pointed < labels.length ? pointed : undefined;
  const peaks = labels.map((_, at) => Math.max(stacked(series, at), ...series.map(({ values }) => values[at] ?? 0)));
  const grid = gridValues(max ?? (Math.max(0, ...peaks) || 5));
  // A format that rounds would label 0.6 as 1.
  const exact = grid.filter((value) => Number.isInteger(value) || format(value) !== format(Math.round(value)));
  const labelled = exact.filter((value, at) => at === 0 || format(value) !== format(exact[at - 1] ?? 0));
  const left = Math.max(...grid.map((value) => format(value).length)) * CHARACTER_PX + 10;
  const slot = Math.max(1, width - left - RIGHT) / Math.max(1, labels.length);
  const x = (/** @type {number} */ index) => left + slot * (index + 0.5);
  const y = (/** @type {number} */ value) =>
    TOP + (height - TOP - BOTTOM) * (1 - Math.min(1, value / (grid.at(-1) ?? 1)));
  const clamp = (/** @type {number} */ index) => Math.max(0, Math.min(labels.length - 1, index));
  const indexAt = (/** @type {MouseEvent} */ event) =>
    clamp(Math.floor((event.clientX - (ref.current?.getBoundingClientRect().left ?? 0) - left) / slot));
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    const next = {
      ArrowLeft: (active ?? labels.length) - 1,
      ArrowRight: (active ?? -1) + 1,
      Home: 0,
      End: labels.length,
    }[event.key];
    if (next !== undefined) setPointed(clamp(next));
    else if (event.key === "Enter" && active !== undefined) onSelect?.(active);
    else if (event.key === "Escape" && active !== undefined) setPointed(undefined);
    else return;
    event.preventDefault();
  }
  const rule = (/** @type {number} */ index) => `M${x(index)},${TOP}V${y(0)}`;
  const layers = ["band", "bar", "dashed", "line"].flatMap((kind) => series.filter((one) => one.kind === kind));
  const extra = active === undefined ? undefined : note?.(active);
  return html`<div ref=${ref} class="chart-plot ${onSelect ? "selectable" : ""}" style=${{ blockSize: `${height}px` }} tabindex="0" role="application"
    aria-roledescription=${t("chart")} aria-label=${label} aria-description=${t("chartKeys")} onKeyDown=${onKeyDown}
    onPointerMove=${(/** @type {PointerEvent} */ event) => setPointed(indexAt(event))} onPointerLeave=${() => setPointed(undefined)}
    onBlur=${() => setPointed(undefined)} onClick=${(/** @type {MouseEvent} */ event) => labels.length > 0 && onSelect?.(indexAt(event))}>
    ${
      width > 0 &&
      html`<svg width=${width} height=${height} aria-hidden="true">
        ${grid.map(
          (value) => html`<path class="chart-grid" d="M${left},${Math.round(y(value)) + 0.5}H${width}" />
            ${labelled.includes(value) && html`<text x=${left - 8} y=${y(value) + 4} text-anchor="end">${format(value)}</text>`}`,
        )}
        ${shownTicks(ticks, slot).map((at) => html`<text x=${Math.min(x(at), width - ((ticks[at] ?? "").length * CHARACTER_PX) / 2)} y=${height - 4} text-anchor="middle">${ticks[at]}</text>`)}
        ${layers.map((one) => html`<path class=${classOf(one)} d=${pathOf(one, series.slice(0, series.indexOf(one)), { x, y, slot })} />`)}
        ${marker !== undefined && html`<path class="chart-marker" d=${rule(marker)} />`}
        ${
          active !== undefined &&
          html`<path class="chart-cursor" d=${rule(active)} />
            ${series.map(
              ({ kind, values, tone = "accent" }) =>
                kind === "line" &&
                values[active] !== undefined &&
                html`<circle class=${tone} cx=${x(active)} cy=${y(values[active])} r="4" />`,
            )}`
        }
      </svg>`
    }
    <div aria-live="polite">${
      active !== undefined &&
      html`<div class="chart-tip"
        style=${x(active) < width / 2 ? { left: `${x(active) + 12}px` } : { right: `${width - x(active) + 12}px` }}>
        <b>${labels[active]}</b>
        ${series.map((one) => html`<p><i class="chart-key ${classOf(one)}" />${one.name}<span class="end num medium">${valueText(one, active, format)}</span></p>`)}
        ${extra && html`<p class="muted">${extra}</p>`}
      </div>`
    }</div>
  </div>`;
}

/** @param {ChartProps & {format: (value: number) => string, height: number}} props */
function Table({ label, labels, series, format, height, onSelect }) {
  return html`<div class="chart-table" style=${{ blockSize: `${height}px` }} tabindex="0" role="group" aria-label=${label}>
    <table class="table">
      <thead><tr><th scope="col">${label}</th>${series.map(({ name }) => html`<th scope="col" class="n">${name}</th>`)}</tr></thead>
      <tbody>${labels.map(
        (name, at) => html`<tr>
          <th scope="row">${onSelect ? html`<button type="button" class="link" onClick=${() => onSelect(at)}>${name}</button>` : name}</th>
          ${series.map((one) => html`<td class="n">${valueText(one, at, format)}</td>`)}
        </tr>`,
      )}</tbody>
    </table>
  </div>`;
}

/** Draws a chart with its legend. It fills the width of its parent, such as a card's `.body`. @param {ChartProps} props */
export function Chart({ format = (value) => number(value, { maximumFractionDigits: 1 }), height = 220, ...props }) {
  const [isTable, setTable] = useState(false);
  return html`<figure class="chart">
    <figcaption class="legend">
      ${props.series.map((one) => html`<span><i class="chart-key ${classOf(one)}" />${one.name}</span>`)}
      <button type="button" class="link" onClick=${() => setTable(!isTable)}>${t(isTable ? "viewAsChart" : "viewAsTable")}</button>
    </figcaption>
    <${isTable ? Table : Plot} ...${props} format=${format} height=${height} />
  </figure>`;
}
