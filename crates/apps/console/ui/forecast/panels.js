// The charts and figures of a week's forecast.

import { setQuery } from "../app/router.js";
import { Chart } from "../components/chart.js";
import { ExportButton } from "../components/export.js";
import { MeasureLink } from "../components/measure-link.js";
import { plain } from "../components/text/text.js";
import { number, percent, stopwatch } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { dayName } from "./dates.js";
import { t } from "./messages.js";

/** @typedef {forecasting.ForecastInterval} Interval */
/** @typedef {import("../lib/preact.js").Children} Children */
/** @typedef {{forecast: forecasting.GetForecastResponse}} Props */

const whole = (/** @type {number | undefined} */ value) => number(value, { maximumFractionDigits: 0 });
const seconds = (/** @type {number | undefined} */ value) => stopwatch(value && Math.round(value) * 1000);
const change = (/** @type {number} */ share) => number(share, { style: "percent", signDisplay: "exceptZero" });
const weekday = (/** @type {string} */ date) => dayName(date, { weekday: "short" });
const clock = (/** @type {Interval} */ interval) => interval.localTime.slice(11);
/** @param {Interval[]} intervals @param {(it: Interval) => number} of */
const sum = (intervals, of) => intervals.reduce((total, interval) => total + of(interval), 0);
/** @param {Interval[]} intervals */
const eventsOf = (intervals) => [
  ...new Set(
    intervals.flatMap((interval) => (interval.overridden ? [...interval.events, t("override")] : interval.events)),
  ),
];

/** @param {{title: string, note?: Children, actions?: Children, children: Children}} props */
export function Card({ title, note, actions, children }) {
  return html`<section class="card" aria-label=${title}>
    <header><h2>${title}</h2>${note && html`<span class="muted clip">${note}</span>`}${actions}</header>${children}
  </section>`;
}

/** Returns the properties of a chart of volume. @param {Interval[]} intervals */
function volume(intervals) {
  /** @type {import("../components/chart.js").Series[]} */
  const series = [
    { name: t("forecast"), kind: "line", values: intervals.map((interval) => interval.contacts) },
    {
      name: t("interval"),
      kind: "band",
      values: intervals.map((interval) => interval.high),
      lows: intervals.map((interval) => interval.low),
    },
    { name: t("actual"), kind: "line", tone: "ink", values: intervals.map((interval) => interval.actual) },
    { name: t("reforecast"), kind: "dashed", tone: "warn", values: intervals.map((interval) => interval.reforecast) },
  ];
  return {
    series: series.filter(({ values }) => values.some((value) => value !== undefined)),
    note: (/** @type {number} */ at) => eventsOf(intervals.slice(at, at + 1)).join(", "),
  };
}

/** @param {Props} props */
export function WeekChart({ forecast: { intervals, timeZone } }) {
  return html`<${Card} title=${t("week")} note=${t("perHalfHour", { zone: timeZone })}><div class="body">
    <${Chart} label=${t("week")} ...${volume(intervals)} height=${190} labels=${intervals.map((interval) => `${weekday(interval.localTime)} ${clock(interval)}`)}
      ticks=${intervals.map((interval) => (clock(interval).startsWith("12:0") ? weekday(interval.localTime) : ""))}
      onSelect=${(/** @type {number} */ at) => setQuery({ day: intervals[at]?.localTime.slice(0, 10) ?? "" })} />
  </div><//>`;
}

/** @param {Props} props */
export function Accuracy({ forecast: { accuracy, historyDays, importedDays } }) {
  const figure = (/** @type {string} */ name, /** @type {string} */ value) =>
    html`<div><dt class="muted">${name}</dt><dd class="num">${value}</dd></div>`;
  return html`<${Card} title=${t("accuracy")} note=${accuracy && t("lastDays", { count: accuracy.days })}><div class="body">
    ${accuracy && html`<p><b class="lead num">${percent(accuracy.wape)}</b> <span class="soft">${t("wape")}</span></p>`}
    <p class="muted sm">${t(accuracy ? "wapeText" : "noAccuracy")}</p>
    <dl>
      ${
        accuracy && [
          figure(t("baseline"), percent(accuracy.baselineWape)),
          figure(t("coverage"), percent(accuracy.intervalCoverage)),
          figure(t("bias"), change(accuracy.bias)),
        ]
      }
      ${figure(t("historyDays"), importedDays ? t("withImported", { days: historyDays, imported: importedDays }) : number(historyDays))}
    </dl>
  </div><//>`;
}

/** Returns the series of the agents required, with live and deferred work apart. @param {forecasting.GetForecastResponse} forecast @param {Interval[]} intervals */
function agents({ replyWithinS, deferredOnly }, intervals) {
  const live = intervals.map((interval) => interval.agents - interval.deferredAgents);
  /** @type {import("../components/chart.js").Series[]} */
  const series = [
    { name: t(replyWithinS === undefined ? "agents" : "liveAgents"), kind: "bar", values: live },
    {
      name: t("deferredAgents"),
      kind: "bar",
      tone: "teal",
      values: intervals.map((interval) => interval.deferredAgents),
    },
    {
      name: t("deferredWork"),
      kind: "dashed",
      tone: "ink",
      values: intervals.map((interval) => interval.deferredWork),
    },
  ];
  return replyWithinS === undefined ? series.slice(0, 1) : series.slice(deferredOnly ? 1 : 0);
}

/** @param {Props & {day: string}} props */
export function DayCharts({ forecast, day }) {
  const { intervals: week, today, reforecastFactor, staffing, replyWithinS, deferredOnly, backlog } = forecast;
  const intervals = week.filter((interval) => interval.localTime.startsWith(day));
  const [labels, title] = [intervals.map(clock), dayName(day, { weekday: "long" })];
  const now = intervals.findIndex((interval) => interval.actual === undefined);
  const axis = { labels, height: 160, marker: day === today && now >= 0 ? now : undefined };
  const target = {
    model: staffing?.erlangA ? "Erlang A" : "Erlang C",
    share: percent((staffing?.targetPercent ?? 0) / 100, 1),
    seconds: staffing?.withinS ?? 0,
  };
  return html`<div class="split even">
    <${Card} title=${title} note=${day === today && reforecastFactor !== undefined && t("restOfToday", { change: change(reforecastFactor - 1) })}>
      <div class="body"><${Chart} label=${title} ...${axis} ...${volume(intervals)} /></div>
    <//>
    <${Card} title=${t("agentsRequired")} note=${!deferredOnly && t("targetText", target)}><div class="body">
      <${Chart} label=${t("agentsRequired")} ...${axis} series=${agents(forecast, intervals)}
        note=${(/** @type {number} */ at) => `${t("handleTime")} ${seconds(intervals[at]?.handleS)}`} />
      ${replyWithinS !== undefined && html`<p class="muted sm">${t("deferredText", { hours: number(replyWithinS / 3600), backlog: whole(backlog) })}</p>`}
    </div><//>
  </div>`;
}

/** @param {Props & {dates: string[], day: string}} props */
export function Days({ forecast, dates, day }) {
  const hasDeferred = forecast.replyWithinS !== undefined;
  const handleTime = html`<${MeasureLink} id="aht">${t("handleTime")}<//>`;
  const headings = [t("forecast"), t("actual"), handleTime, t("peakAgents"), t("agentHours")];
  if (hasDeferred) headings.push(t("deferredContacts"), t("deferredHours"));
  /** @param {string} date */
  function row(date) {
    const intervals = forecast.intervals.filter((interval) => interval.localTime.startsWith(date));
    const contacts = sum(intervals, (interval) => interval.contacts);
    const cells = [
      whole(contacts),
      whole(intervals[0]?.actual === undefined ? undefined : sum(intervals, (interval) => interval.actual ?? 0)),
      seconds(contacts > 0 ? sum(intervals, (interval) => interval.contacts * interval.handleS) / contacts : undefined),
      whole(Math.max(...intervals.map((interval) => interval.agents))),
      number(sum(intervals, (interval) => interval.agents) / 2),
      whole(sum(intervals, (interval) => interval.deferredContacts)),
      number(sum(intervals, (interval) => interval.deferredAgents) / 2),
    ].slice(0, headings.length);
    return html`<tr key=${date} class=${date === day ? "flagged accent" : ""}>
      <th scope="row"><button type="button" class="link" aria-pressed=${date === day} onClick=${() => setQuery({ day: date })}>${weekday(date)}</button></th>
      ${cells.map((cell) => html`<td class="n">${cell}</td>`)}
      <td><span class="row">${eventsOf(intervals).map((name) => html`<span class="badge violet">${plain(name)}</span>`)}</span></td>
    </tr>`;
  }
  return html`<${Card} title=${t("days")} actions=${html`<${ExportButton} class="end" name=${t("days")} />`}><div class="days" role="group" aria-label=${t("days")} tabindex="0"><table class="table">
    <thead><tr>
      <th scope="col">${t("date")}</th>
      ${headings.map((name) => html`<th scope="col" class="n">${name}</th>`)}
      <th scope="col">${t("events")}</th>
    </tr></thead>
    <tbody>${dates.map(row)}</tbody>
  </table></div><//>`;
}
