// What the planning screen derives from a week: dates, local times and the names of shifts.

import { DAY_MS, addDays } from "../lib/dates.js";
import { time } from "../lib/format.js";
import { localTime } from "./intraday/time.js";
import { t } from "./messages.js";

/** @typedef {workforce.GetScheduleResponse} Week */
/** What the cards share. `zone` is the time zone of the coverage. @typedef {{week: Week, settings: workforce.ScheduleSettings, zone: string, day: number, reload: () => void}} View */

export const DAYS = [0, 1, 2, 3, 4, 5, 6];
const TEMPLATE_NAMES = /** @type {const} */ (["early", "middle", "late", "night", "part-time"]);

/** Formats a day of a week. @param {string} monday @param {number} day @param {Intl.DateTimeFormatOptions} options */
export const dayName = (monday, day, options) =>
  time(Date.parse(addDays(monday, day)), { hour: undefined, minute: undefined, timeZone: "UTC", ...options });

/** Returns the day of a week, from 0 for Monday, on which an instant falls. @param {string} monday @param {number | Int64} wallMs @param {string} zone */
export const dayOf = (monday, wallMs, zone) =>
  (Date.parse(localTime(wallMs, zone).slice(0, 10)) - Date.parse(monday)) / DAY_MS;

/** Formats a time of day with 24 hours, which fits axes and legends. @param {number | Int64} wallMs @param {string} timeZone */
export const clock = (wallMs, timeZone) => time(wallMs, { timeZone, hour: "2-digit", hourCycle: "h23" });

/** @param {{startWallMs: number | Int64, endWallMs: number | Int64}} period @param {string} zone */
export const clocks = ({ startWallMs, endWallMs }, zone) => `${clock(startWallMs, zone)}–${clock(endWallMs, zone)}`;

/** Converts minutes after midnight to `HH:MM`. @param {number} minute */
export const toClock = (minute) => clock(minute * 60_000, "UTC");

/** The inverse of `toClock`. @param {string} text */
export const toMinute = (text) => Number(text.slice(0, 2)) * 60 + Number(text.slice(3, 5));

/** @param {Week} week @param {string} site */
export const zoneOf = (week, site) => week.sites.find(({ id }) => id === site)?.timeZone ?? week.timeZone;

/** Translates the name of a default template. @param {string} name */
export function templateName(name) {
  const known = TEMPLATE_NAMES.find((candidate) => candidate === name);
  return known ? t(known) : name || t("extra");
}

/** Returns the class and the icon of a template. @param {workforce.ShiftTemplate | undefined} template @returns {[string, import("../components/icon.js").IconName]} */
export function templateLook(template) {
  if (!template || template.minutes <= 300) return ["neutral", "clock"];
  const hour = template.startMinute / 60;
  return hour < 4 || hour >= 19
    ? ["night", "moon"]
    : hour < 9
      ? ["teal", "sunrise"]
      : [hour < 13 ? "blue" : "accent", "sun"];
}
