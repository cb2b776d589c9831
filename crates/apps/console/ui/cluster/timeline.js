// Derives a drill's timeline from successive cluster statuses. These are pure functions.
//
// The API does not report a drill's progress, so each time is that of the first status that showed the step.

import { groupsLedBy, isCaughtUp, isLed } from "./health.js";

export const STEPS = /** @type {const} */ ([
  "cutOff",
  "detected",
  "leadersMoved",
  "serving",
  "reconnected",
  "caughtUp",
]);
/** A step that is first seen after a longer pause between two statuses may have happened much earlier. */
const GAP_MS = 4_000;
/** How long after its planned end a drill is still followed. */
const RECOVERY_MS = 120_000;

/** @typedef {typeof STEPS[number]} Step */
/**
 * @typedef {object} Drill
 * @property {string} clusterId
 * @property {string} site
 * @property {number} startedMs When the drill started, by the browser's clock. Other times are relative to this.
 * @property {number} plannedMs
 * @property {number} observedMs The time of the latest status.
 * @property {string[]} groups The groups that the site led.
 * @property {Int64[]} earlierDrills The start times of the drills that the site's nodes reported before this one.
 * @property {Partial<Record<Step, {ms: number, isUpperBound?: boolean}>>} steps
 * @property {api.DrillView} [report] The site's own record, which is available after it has reconnected.
 * @property {boolean} [isJoined] True if the drill was started elsewhere. `groups` then has only the site's own cells.
 * @property {boolean} [isEnding] True if an early end was requested.
 * @property {"recovered" | "notRecovered" | "unobserved"} [outcome] Absent while the drill is being followed.
 */

/** @param {api.GetStatusResponse} before @param {string} site @param {number} plannedMs @param {number} nowMs @returns {Drill} */
export function beginDrill(before, site, plannedMs, nowMs) {
  const nodes = before.nodes.filter((node) => node.site === site);
  return {
    clusterId: before.clusterId,
    site,
    startedMs: nowMs,
    plannedMs,
    observedMs: 0,
    groups: groupsLedBy(before, nodes),
    earlierDrills: nodes.flatMap(({ drill }) => (drill ? [drill.startedWallMs] : [])),
    steps: { cutOff: { ms: 0 } },
  };
}

/**
 * Begins to follow a drill that was started elsewhere, if an audit entry shows one that is still running.
 * @param {api.GetStatusResponse} status
 * @param {audit.AuditEntry | undefined} entry The latest start or end of a drill at a site.
 * @param {string[]} cells The cells whose home is that site.
 * @param {number} nowMs
 * @returns {Drill | undefined}
 */
export function joinDrill(status, entry, cells, nowMs) {
  if (!entry?.action.endsWith(".StartDrill")) return undefined;
  const plannedMs = Number(entry.details.find(({ name }) => name === "duration_ms")?.value);
  const elapsedMs = Number(status.wallMs) - Number(entry.wallMs);
  if (!(elapsedMs < plannedMs)) return undefined;
  return { ...beginDrill(status, entry.target, plannedMs, nowMs - elapsedMs), groups: cells, isJoined: true };
}

/** Returns the drill with the steps that a new status shows. @param {Drill} drill @param {api.GetStatusResponse} status @param {number} nowMs @returns {Drill} */
export function advanceDrill(drill, status, nowMs) {
  if (drill.outcome) return drill;
  const ms = nowMs - drill.startedMs;
  const isUpperBound = ms - drill.observedMs > GAP_MS;
  if (status.clusterId !== drill.clusterId) return { ...drill, outcome: "unobserved" };
  if (ms > drill.plannedMs + RECOVERY_MS) return { ...drill, outcome: isUpperBound ? "unobserved" : "notRecovered" };

  const nodes = status.nodes.filter(({ site }) => site === drill.site);
  const isAtSite = (/** @type {string} */ name) => nodes.some(({ node }) => node === name);
  const report =
    drill.report ?? nodes.find((node) => node.drill && !drill.earlierDrills.includes(node.drill.startedWallMs))?.drill;
  // A node that is cut off sees itself as reachable, and all others as lost.
  if (isAtSite(status.answeredBy) && !report) return drill;

  const isCutOff = !report && nodes.every((node) => !node.reachable);
  const isBack = !!(report ?? drill.steps.detected) && nodes.every((node) => node.reachable);
  const affected = status.groups.filter(({ group }) => drill.groups.includes(group));
  const haveMoved = affected.length > 0 && affected.every((group) => isLed(status, group) && !isAtSite(group.leader));
  const isServing =
    status.health !== "HEALTH_DOWN" &&
    status.stats?.missingCells.length === 0 &&
    status.groups.every((group) => isLed(status, group));
  const replicas = status.groups.flatMap(({ members, leader }) =>
    members.filter(({ node }) => isAtSite(node) && node !== leader),
  );
  const seen = {
    cutOff: true,
    detected: isCutOff,
    leadersMoved: haveMoved,
    serving: affected.length > 0 && isServing && (haveMoved || isBack),
    reconnected: isBack,
    caughtUp: isBack && isServing && replicas.every(isCaughtUp),
  };
  const steps = { ...drill.steps };
  for (const step of STEPS) if (seen[step]) steps[step] ??= { ms, isUpperBound };
  return { ...drill, steps, report, observedMs: ms, outcome: steps.caughtUp && "recovered" };
}
