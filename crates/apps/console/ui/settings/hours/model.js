// Opening hours as the weekly grid shows them, and their rules in the routing configuration.
//
// Only the server reads typed rules. This module starts from the one spelling that `ParseHours` returns.

import { DAY_MS, addDays } from "../../lib/dates.js";
import { LIMITS } from "../../lib/server.js";

/** Times such as `09:00`. A period ends on the next day unless `until` is later than `from`. @typedef {{from: string, until: string}} Period */
/** Dates from `first` to `last`, or only `first`, that are closed or have their own periods. @typedef {{first: string, last: string, periods: Period[], name?: string, isYearly?: boolean}} Holiday */
/** `week` has the periods of each day, Monday first. @typedef {{week: Period[][], holidays: Holiday[]}} Schedule */

export const DAYS = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
export const MIDNIGHT = "00:00";
export const DAY_MINUTES = 24 * 60;
/** The server's limits on the days of one range and of all holidays. */
const RANGE_DAYS_MAX = LIMITS["hours.RANGE_DAYS_MAX"] + 1;
const DATES_MAX = LIMITS["hours.DATES_MAX"];
const RULES_MAX = LIMITS["hours.RULES_MAX"];
/** Keeps a rule within the server's 512 bytes. */
const RANGES_PER_RULE = 16;

/** @param {string} time */
const minuteOf = (time) => Number(time.slice(0, 2)) * 60 + Number(time.slice(3, 5));

/** Returns the minutes since midnight at which a period starts and ends. @param {Period} period */
export function minutesOf({ from, until }) {
  const start = minuteOf(from);
  const end = minuteOf(until);
  return { start, end: end > start ? end : end + DAY_MINUTES };
}

/** @param {Period[]} periods */
const sorted = (periods) => periods.toSorted((first, second) => minuteOf(first.from) - minuteOf(second.from));

/** Writes periods as in a rule, or returns `closed`. @param {Period[]} periods */
export function timesOf(periods) {
  const texts = sorted(periods).map(({ from, until }) => `${from}-${until === MIDNIGHT ? "24:00" : until}`);
  return texts.join(", ") || "closed";
}

/** @param {Holiday} holiday */
export const daysIn = ({ first, last }) => (Date.parse(last || first) - Date.parse(first)) / DAY_MS + 1;

/** Returns a full date for one such as `*-12-25`, because a date input needs a year. @param {string} day */
function withYear(day) {
  const year = new Date().getFullYear();
  return day.replace("*", String(day === "*-02-29" ? Math.ceil(year / 4) * 4 : year));
}

/** Writes a date of a holiday as in a rule. @param {Holiday} holiday @param {string} date */
const spelled = ({ isYearly }, date) => (isYearly ? `*${date.slice(4)}` : date);

/** @param {string} rule */
function readRule(rule) {
  const [, day = "", times = "", name = ""] = /^(\S+) ([^#]*)(?:# (.*))?$/s.exec(rule) ?? [];
  const periods = [...times.replaceAll("24:00", MIDNIGHT).matchAll(/(\d\d:\d\d)-(\d\d:\d\d)/g)].map(
    ([, from = "", until = ""]) => ({ from, until }),
  );
  return { day: withYear(day), periods, name, isYearly: day.startsWith("*") };
}

/** Reads the answer of `ParseHours`, and joins consecutive dates that are alike. @param {string[]} rules @returns {Schedule} */
export function fromRules(rules) {
  const days = rules.map(readRule);
  /** @type {Holiday[]} */
  const holidays = [];
  for (const { day, periods, name, isYearly } of days.slice(DAYS.length)) {
    const previous = holidays.at(-1);
    const follows =
      previous && addDays(previous.last || previous.first, 1) === day && daysIn(previous) < RANGE_DAYS_MAX;
    const isAlike = previous?.name === name && previous.isYearly === isYearly;
    if (follows && isAlike && timesOf(previous.periods) === timesOf(periods)) previous.last = day;
    else holidays.push({ first: day, last: "", periods, name, isYearly });
  }
  return { week: days.slice(0, DAYS.length).map(({ periods }) => periods), holidays };
}

/** Returns rules for the days, in which those with the same times share one. @param {{name: string, periods: Period[]}[]} days */
function groupedRules(days) {
  const rules = [];
  for (const times of new Set(days.map(({ periods }) => timesOf(periods)))) {
    const names = days.filter(({ periods }) => timesOf(periods) === times).map(({ name }) => name);
    for (let at = 0; at < names.length; at += RANGES_PER_RULE)
      rules.push(`${names.slice(at, at + RANGES_PER_RULE).join(", ")} ${times}`);
  }
  return rules;
}

/** @param {Schedule} schedule */
export function toRules({ week, holidays }) {
  const open = week
    .map((periods, at) => ({ name: DAYS[at] ?? "", periods }))
    .filter(({ periods }) => periods.length > 0);
  const unnamed = [];
  const named = [];
  for (const holiday of holidays) {
    const { first, last, periods } = holiday;
    const ends = last && last !== first ? [first, last] : [first];
    const dates = ends.map((date) => spelled(holiday, date)).join("..");
    if (holiday.name?.trim()) named.push(`${dates} ${timesOf(periods)} # ${holiday.name.trim()}`);
    else unnamed.push({ name: dates, periods });
  }
  return [...groupedRules(open), ...groupedRules(unnamed), ...named];
}

/** @param {Period[]} periods */
function periodProblem(periods) {
  if (periods.some(({ from, until }) => from === until && from !== MIDNIGHT)) return "sameTimes";
  const spans = sorted(periods).map(minutesOf);
  return spans.some(({ start }, at) => start < (spans[at - 1]?.end ?? 0)) ? "overlap" : undefined;
}

/**
 * Returns the first reason why the server would refuse a schedule. `day` is a weekday's index or a date.
 * @param {Schedule} schedule
 * @returns {{problem: "sameTimes" | "overlap" | "badRange" | "listedTwice" | "tooManyDates" | "neverOpen", day?: number | string} | undefined}
 */
export function findProblem({ week, holidays }) {
  for (const [day, periods] of week.entries()) {
    const problem = periodProblem(periods);
    if (problem) return { problem, day };
  }
  const taken = new Set();
  for (const holiday of holidays.toSorted((one, other) => one.first.localeCompare(other.first))) {
    const day = holiday.first;
    if (!(daysIn(holiday) >= 1 && daysIn(holiday) <= RANGE_DAYS_MAX)) return { problem: "badRange", day };
    for (let at = 0; at < daysIn(holiday); at++) {
      const date = spelled(holiday, addDays(day, at));
      if (taken.has(date)) return { problem: "listedTwice", day: addDays(day, at) };
      taken.add(date);
    }
    const problem = periodProblem(holiday.periods);
    if (problem) return { problem, day };
  }
  if (taken.size > DATES_MAX || toRules({ week, holidays }).length > RULES_MAX) return { problem: "tooManyDates" };
  const isEverOpen = [...week, ...holidays.map(({ periods }) => periods)].some((periods) => periods.length > 0);
  return isEverOpen ? undefined : { problem: "neverOpen" };
}
