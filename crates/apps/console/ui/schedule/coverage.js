// The coverage of one day, and the service level that it should give.

import { Chart } from "../components/chart.js";
import { MeasureLink } from "../components/measure-link.js";
import { Empty } from "../components/states.js";
import { number, percent, stopwatch } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { clock, clocks, dayName, dayOf } from "./week.js";

/** @typedef {import("./week.js").View} View */

const HALF_HOUR_MS = 1_800_000;

/** @param {View} view */
const intervalsOf = ({ week, day, zone }) =>
  week.coverage.filter((interval) => dayOf(week.week, interval.startWallMs, zone) === day);

/** @param {View & {place: string, children: import("../lib/preact.js").Children}} props */
export function Coverage({ place, children, ...view }) {
  const { week, day, zone } = view;
  const [intervals, title] = [
    intervalsOf(view),
    t("coverageOn", { day: dayName(week.week, day, { weekday: "long" }) }),
  ];
  const labels = intervals.map(({ startWallMs }) =>
    clocks({ startWallMs, endWallMs: Number(startWallMs) + HALF_HOUR_MS }, zone),
  );
  /** @type {import("../components/chart.js").Series[]} */
  const series = [
    { name: t("need"), kind: "line", tone: "ink", values: intervals.map((interval) => interval.needed) },
    { name: t("scheduled"), kind: "bar", values: intervals.map((interval) => interval.needed - interval.missing) },
    {
      name: t("gap"),
      kind: "bar",
      tone: "bad",
      fill: "outline",
      values: intervals.map((interval) => interval.missing),
    },
    {
      name: t("surplus"),
      kind: "bar",
      fill: "soft",
      values: intervals.map((interval) =>
        Math.max(0, interval.scheduled - interval.needed + interval.missing - interval.deferred),
      ),
    },
  ];
  if (week.coverage.some((interval) => interval.deferred > 0)) {
    const values = intervals.map((interval) => interval.deferred);
    series.splice(2, 0, { name: t("deferred"), kind: "bar", tone: "ok", values });
  }
  return html`<section class="card coverage" aria-label=${title}>
    <header><h2>${title}</h2><${MeasureLink} id="coverage" /><span class="muted sm clip">${t("byHalfHour", { place })}</span><span class="end" />${children}</header>
    ${
      intervals.length === 0
        ? html`<${Empty} icon="chart-column" tone="neutral" title=${t("noForecast")} text=${week.forecastError || t("noForecastText")} />`
        : html`<div class="body"><${Chart} label=${title} labels=${labels} ticks=${intervals.map((interval) => clock(interval.startWallMs, zone))} series=${series} height=${210}
          note=${(/** @type {number} */ at) => t("expectedLevel", { level: percent(intervals[at]?.serviceLevel) })} /></div>`
    }
  </section>`;
}

/** @param {View} view */
export function Outlook(view) {
  const { week, day } = view;
  const [intervals, title] = [
    intervalsOf(view),
    t("outlookFor", { day: dayName(week.week, day, { weekday: "long" }) }),
  ];
  /** @param {(interval: workforce.CoverageInterval) => number} value */
  const sum = (value) => intervals.reduce((total, interval) => total + value(interval), 0);
  const contacts = sum((interval) => interval.contacts);
  /** @param {"serviceLevel" | "serviceLevelWithoutGaps" | "handleSeconds"} key */
  const mean = (key) => (contacts > 0 ? sum((interval) => interval.contacts * interval[key]) / contacts : undefined);
  const [level, handleSeconds, target] = [mean("serviceLevel"), mean("handleSeconds"), week.serviceLevelTarget];
  const tone = level === undefined ? "neutral" : level >= target ? "ok" : level >= target - 0.15 ? "warn" : "bad";
  const hours = (/** @type {number} */ halfHours) => t("hours", { hours: Math.round(halfHours / 2) });
  // Email counts toward the hours, but not toward the contacts or the service level.
  const isEmailOnly =
    week.coverage.every((interval) => interval.contacts === 0) &&
    week.coverage.some((interval) => interval.deferred + interval.deferredMissing > 0);
  const liveFacts = [
    [html`<${MeasureLink} id="offered">${t("contacts")}<//>`, number(Math.round(contacts))],
    [
      html`<${MeasureLink} id="aht">${t("handleTime")}<//>`,
      stopwatch(handleSeconds && Math.round(handleSeconds) * 1000),
    ],
  ];
  const facts = [
    ...(isEmailOnly ? [] : liveFacts),
    [t("hoursNeeded"), hours(sum((interval) => interval.needed + interval.deferred + interval.deferredMissing))],
    [t("hoursScheduled"), hours(sum((interval) => interval.scheduled))],
  ];
  return html`<section class="card outlook" aria-label=${title}>
    <header><h2>${title}</h2></header>
    <div class="body">
      <div class="level" hidden=${isEmailOnly}>
        <p class="row"><span class="value toned ${tone}">${percent(level)}</span><span class="soft"><${MeasureLink} id="expected_service_level">${t("expectedServiceLevel")}<//></span></p>
        ${
          level !== undefined &&
          html`<span class="meter goal ${tone}" style=${{ "--value": `${level * 100}%`, "--goal": `${target * 100}%` }} />
            <p class="muted sm">${t("target", { target: percent(target) })}${" "}
              ${percent(level) !== percent(mean("serviceLevelWithoutGaps")) && t("withoutGaps", { level: percent(mean("serviceLevelWithoutGaps")) })}</p>`
        }
      </div>
      ${intervals.length > 0 && html`<dl>${facts.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`}
    </div>
  </section>`;
}
