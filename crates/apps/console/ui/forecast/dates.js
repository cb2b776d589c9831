// Dates such as `2027-02-06`. They are in the queue's time zone already, so they are handled as UTC.

import { connection } from "../lib/api/connection.js";
import { addDays } from "../lib/dates.js";
import { dateTime } from "../lib/format.js";

/** Returns the Monday of a date's week, or of this week if `date` is not a date. @param {string} date */
export function mondayOf(date) {
  const isDate = /^\d{4}-\d\d-\d\d$/.test(date) && Date.parse(date) > 0;
  const day = new Date(isDate ? date : connection.now() - new Date().getTimezoneOffset() * 60_000);
  return addDays(day.toISOString(), -((day.getUTCDay() + 6) % 7));
}

/** @param {string} date @param {Intl.DateTimeFormatOptions} [options] */
export const dayName = (date, options = {}) =>
  dateTime(Date.parse(date.slice(0, 10)), { timeZone: "UTC", hour: undefined, minute: undefined, ...options });
