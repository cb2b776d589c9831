// The usual times until which a ticket is snoozed.

const HOUR_MS = 3_600_000;
const MORNING_HOUR = 9;

/** Returns the choices in milliseconds since the Unix epoch. Mornings are in the browser's time zone. @param {number} nowMs */
export function snoozeTimes(nowMs) {
  const now = new Date(nowMs);
  const morningIn = (/** @type {number} */ days) =>
    new Date(now.getFullYear(), now.getMonth(), now.getDate() + days, MORNING_HOUR).getTime();
  return /** @type {const} */ ([
    ["inAnHour", nowMs + HOUR_MS],
    ["inThreeHours", nowMs + 3 * HOUR_MS],
    ["tomorrow", morningIn(1)],
    ["nextWeek", morningIn((8 - now.getDay()) % 7 || 7)],
  ]);
}
