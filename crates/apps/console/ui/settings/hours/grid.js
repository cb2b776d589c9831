// The weekly grid of opening hours, the list of holidays, and the small picture of a week.

import { Checkbox } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { language } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { t } from "./messages.js";
import { DAY_MINUTES, MIDNIGHT, minutesOf, timesOf } from "./model.js";

/** @typedef {import("./model.js").Period} Period */
/** @typedef {import("./model.js").Holiday} Holiday */
/** @typedef {{currentTarget: HTMLInputElement}} InputEvent */

export const OFFICE_DAY = { from: "09:00", until: "17:00" };
/** The server's limit on the periods of one day. */
const PERIODS_MAX = LIMITS["hours.PERIODS_MAX"];

/** @param {number} index 0 is Monday. @param {"long" | "short"} [weekday] */
export function dayName(index, weekday = "long") {
  // 2024 began on a Monday.
  return new Date(2024, 0, 1 + index).toLocaleDateString(language.value, { weekday });
}

/** Draws the open times of a day, with the end of the night before. @param {{week: Period[][], at: number}} props */
function DayBar({ week, at }) {
  const carried = (week.at(at - 1) ?? []).map(minutesOf).map(({ end }) => ({ start: 0, end: end - DAY_MINUTES }));
  const spans = [...carried, ...(week[at] ?? []).map(minutesOf)].filter(({ end }) => end > 0);
  const share = (/** @type {number} */ minute) => `${(100 * Math.min(minute, DAY_MINUTES)) / DAY_MINUTES}%`;
  return html`<span class="day-bar" aria-hidden="true">
    ${spans.map(({ start, end }) => html`<i style=${{ "--from": share(start), "--to": share(end) }} />`)}
  </span>`;
}

/** @param {{week: Period[][]}} props */
export function WeekPicture({ week }) {
  return html`<div class="week-picture">
    <span /><span class="axis" aria-hidden="true">${[0, 6, 12, 18, 24].map((hour) => html`<span>${hour}</span>`)}</span><span />
    ${week.map(
      (periods, at) => html`<span class="soft">${dayName(at, "short")}</span><${DayBar} week=${week} at=${at} />
        <span class=${periods.length > 0 ? "num" : "muted"}>
          ${periods.length > 0 ? timesOf(periods).replaceAll("-", "–").replaceAll(", ", "\n") : t("closed")}
        </span>`,
    )}
  </div>`;
}

/** Returns a period that starts an hour after the last one ends. @param {Period[]} periods */
function nextPeriod(periods) {
  const last = periods.at(-1);
  if (!last) return OFFICE_DAY;
  const hour = Math.ceil(minutesOf(last).end / 60) || 0;
  const time = (/** @type {number} */ later) => `${String((hour + later) % 24).padStart(2, "0")}:00`;
  return { from: time(1), until: time(3) };
}

/** The periods of the day `name`. @param {{name: string, periods: Period[], onChange: (periods: Period[]) => void}} props */
function Periods({ name, periods, onChange }) {
  /** @param {Period} period @param {number} at */
  function row(period, at) {
    const day = at === 0 ? name : `${name} (${at + 1})`;
    const time = (/** @type {"from" | "until"} */ key) =>
      html`<span class="input"><input type="time" required aria-label=${t(key, { day })} value=${period[key]}
        onInput=${(/** @type {InputEvent} */ event) => onChange(periods.with(at, { ...period, [key]: event.currentTarget.value }))} /></span>`;
    const isOvernight = period.until && period.until !== MIDNIGHT && period.until < period.from;
    const isWholeDay = period.from === MIDNIGHT && period.until === MIDNIGHT;
    return html`<div class="row">
      ${time("from")}<span aria-hidden="true">–</span>${time("until")}
      <button type="button" class="btn square ghost" aria-label=${common("removeNamed", { name: day })}
        onClick=${() => onChange(periods.toSpliced(at, 1))}>${icon("x")}</button>
      ${
        at === 0 &&
        html`<button type="button" class="btn square ghost" aria-label=${t("addPeriod", { day })} title=${t("addPeriod", { day })}
          disabled=${periods.length >= PERIODS_MAX} onClick=${() => onChange([...periods, nextPeriod(periods)])}>${icon("plus")}</button>`
      }
      ${(isOvernight || isWholeDay) && html`<span class="muted sm">${t(isWholeDay ? "wholeDay" : "nextDay")}</span>`}
    </div>`;
  }
  return html`<div class="periods">${periods.map(row)}</div>`;
}

/** @param {{week: Period[][], onChange: (week: Period[][]) => void}} props */
export function WeekGrid({ week, onChange }) {
  const firstOpen = week.findIndex((periods) => periods.length > 0);
  const usual = week[firstOpen] ?? [OFFICE_DAY];
  const differs = week.some((periods) => periods.length > 0 && timesOf(periods) !== timesOf(usual));
  const copyToAll = () => onChange(week.map((periods) => (periods.length > 0 ? usual : periods)));
  return html`<ul class="week-grid">${week.map(
    (periods, at) => html`<li>
      <${Checkbox} label=${dayName(at)} checked=${periods.length > 0}
        onChange=${() => onChange(week.with(at, periods.length > 0 ? [] : usual))} />
      ${
        periods.length > 0
          ? html`<${Periods} name=${dayName(at)} periods=${periods} onChange=${(/** @type {Period[]} */ next) => onChange(week.with(at, next))} />`
          : html`<span class="muted">${t("closed")}</span>`
      }
      <${DayBar} week=${week} at=${at} />
    </li>`,
  )}</ul>
    ${differs && html`<div><button type="button" class="btn small" onClick=${copyToAll}>${icon("copy")}${t("copyToAll", { day: dayName(firstOpen) })}</button></div>`}`;
}

/** @param {{holidays: Holiday[], onChange: (holidays: Holiday[]) => void}} props */
export function Holidays({ holidays, onChange }) {
  /** @param {Holiday} holiday @param {number} at */
  function row(holiday, at) {
    const day = t("holiday", { number: at + 1 });
    const change = (/** @type {Partial<Holiday>} */ part) => onChange(holidays.with(at, { ...holiday, ...part }));
    const date = (/** @type {"first" | "last"} */ key) =>
      html`<label class="field">${t(key)}<span class="input"><input type="date" required=${key === "first"} max="9999-12-31"
        value=${holiday[key]} onInput=${(/** @type {InputEvent} */ event) => change({ [key]: event.currentTarget.value })} /></span></label>`;
    const isOpen = holiday.periods.length > 0;
    return html`<div class="holiday" role="group" aria-label=${day}>
      <label class="field">${t("holidayName")}<span class="input"><input maxlength="40" dir="auto" value=${holiday.name ?? ""}
        onInput=${(/** @type {InputEvent} */ event) => change({ name: event.currentTarget.value })} /></span></label>
      ${date("first")}${date("last")}
      <${Checkbox} label=${t("everyYear")} checked=${!!holiday.isYearly} onChange=${() => change({ isYearly: !holiday.isYearly })} />
      <${Checkbox} label=${t("specialHours")} checked=${isOpen} onChange=${() => change({ periods: isOpen ? [] : [OFFICE_DAY] })} />
      <button type="button" class="btn square ghost end" aria-label=${t("removeHoliday", { number: at + 1 })}
        onClick=${() => onChange(holidays.toSpliced(at, 1))}>${icon("trash-2")}</button>
      ${isOpen && html`<${Periods} name=${day} periods=${holiday.periods} onChange=${(/** @type {Period[]} */ periods) => change({ periods })} />`}
    </div>`;
  }
  return html`${holidays.map(row)}
    <div><button type="button" class="btn small" onClick=${() => onChange([...holidays, { first: "", last: "", periods: [] }])}>
      ${icon("plus")}${t("addHoliday")}
    </button></div>`;
}
