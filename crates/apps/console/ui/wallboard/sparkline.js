// A small chart of one figure over time. It is decorative, because the trend table has the same values.

import { html } from "../lib/preact.js";

/** A value at a time. An undefined value breaks the line. @typedef {{wallMs: number, value: number | undefined}} Point */

const [WIDTH, HEIGHT, MARGIN] = [100, 30, 3];
/** Points that are further apart than this many steps are not joined, because the values between them are unknown. */
const GAP_STEPS = 4;

/** Splits points into the runs that are drawn as one line. @param {Point[]} points @param {number} stepMs */
function runsOf(points, stepMs) {
  const runs = /** @type {{wallMs: number, value: number}[][]} */ ([]);
  points.forEach(({ wallMs, value }, at) => {
    if (value === undefined) return;
    const previous = points[at - 1];
    if (previous?.value === undefined || wallMs - previous.wallMs > GAP_STEPS * stepMs) runs.push([]);
    runs.at(-1)?.push({ wallMs, value });
  });
  return runs;
}

/** The horizontal axis spans the points, and the vertical one starts at zero. @param {{points: Point[], stepMs: number, limit?: number, tone: string}} props */
export function Sparkline({ points, stepMs, limit = 0, tone }) {
  const runs = runsOf(points, stepMs);
  const [startMs, endMs] = [runs[0]?.[0]?.wallMs ?? 0, points.at(-1)?.wallMs ?? 0];
  const top = Math.max(1, limit, ...runs.flat().map(({ value }) => value));
  const x = (/** @type {number} */ wallMs) =>
    (endMs > startMs ? (WIDTH * (wallMs - startMs)) / (endMs - startMs) : WIDTH).toFixed(1);
  const y = (/** @type {number} */ value) => (HEIGHT - MARGIN - ((HEIGHT - 2 * MARGIN) * value) / top).toFixed(1);
  const lines = runs.map((run) => `M${run.map(({ wallMs, value }) => `${x(wallMs)},${y(value)}`).join(" ")}`);
  const areas = runs.map((run, at) => `${lines[at]}V${HEIGHT}H${x(run[0]?.wallMs ?? 0)}Z`);
  const last = points.at(-1);
  return html`<svg class="spark ${tone}" viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" aria-hidden="true">
    <path class="area" d=${areas.join("")} />
    ${limit > 0 && html`<path class="target" d="M0,${y(limit)}H${WIDTH}" />`}
    <path class="line" d=${lines.map((line) => `${line}h0`).join("")} />
    ${last?.value !== undefined && html`<path class="last" d="M${x(last.wallMs)},${y(last.value)}h0" />`}
  </svg>`;
}
