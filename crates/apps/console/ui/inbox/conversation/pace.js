// How often a conversation that the user does not own is read.

const LIVELY_POLL_MS = 1_000;
const QUIET_POLL_MS = 5_000;

/** Returns the time until the next read. It grows while nothing happens. @param {number} quietMs The time since the last news. @param {boolean} isHidden True if the tab is hidden. */
export function pollDelayMs(quietMs, isHidden) {
  return isHidden ? QUIET_POLL_MS : Math.min(Math.max(quietMs / 10, LIVELY_POLL_MS), QUIET_POLL_MS);
}
