// The cluster's latest status and the last drill. The status is polled while the screen is open or a drill is running.

import { ApiError } from "../lib/api/connect.js";
import { connection, sleep } from "../lib/api/connection.js";
import { batch, signal, useEffect } from "../lib/preact.js";
import { storedSignal } from "../lib/storage.js";
import { sitesOf } from "./health.js";
import { cellHomes } from "./names.js";
import { advanceDrill, beginDrill, joinDrill } from "./timeline.js";

const INTERVAL_MS = 2_000;
const DRILL_INTERVAL_MS = 250;
const DRILL_MAX_MS = 480_000;
/** The audit log is searched repeatedly during an outage, because its entries are written with a delay. */
const SEARCH_INTERVAL_MS = 5_000;

const latest = signal(/** @type {{data?: api.GetStatusResponse, error?: ApiError}} */ ({}));
/** The last drill that this browser followed. */
export const lastDrill = storedSignal(
  "cluster.drill",
  /** @type {import("./timeline.js").Drill | undefined} */ (undefined),
);

let isScreenOpen = false;
let isSupplementing = false;
let searchedMs = 0;
/** The sites that the cluster had when the homes of its cells were read. */
let sitesOfHomes = "";
let round = new AbortController();

/** Abandons the current request or pause, and asks for the status again. */
export function refresh() {
  round.abort();
}

function runningDrill() {
  const drill = lastDrill.peek();
  return drill?.outcome ? undefined : drill;
}

/** Gets the status from a site that is not cut off, if there is one. @param {AbortSignal} signal */
async function getStatus(signal) {
  const status = await connection.call("ClusterService/GetStatus", {}, { signal, avoidSite: runningDrill()?.site });
  const avoidSite = sitesOf(status).find(({ condition }) => condition === "isolated")?.id;
  return avoidSite
    ? connection.call("ClusterService/GetStatus", {}, { signal, avoidSite, patienceMs: 0 }).catch(() => status)
    : status;
}

/** Learns the home site of each new cell, and of all cells when a site has left. @param {api.GetStatusResponse} status */
async function learnHomes(status) {
  const sites = sitesOf(status)
    .map(({ id }) => id)
    .join();
  const knowsAll = status.groups.every(({ cell, group }) => cell === 0 || cellHomes.peek().has(group));
  if (knowsAll && sites === sitesOfHomes) return;
  const { cells } = await connection.call(
    "ClusterService/GetLayout",
    {},
    { avoidSite: downSite(status)?.id, patienceMs: 0 },
  );
  cellHomes.value = new Map(cells.map(({ cell, home }) => [cell, home]));
  sitesOfHomes = sites;
}

/** @param {api.GetStatusResponse} status */
function downSite(status) {
  return sitesOf(status).find(({ condition }) => condition === "down");
}

/**
 * Follows a drill that was started elsewhere. The status does not tell a drill from an outage, but the audit log does.
 * @param {api.GetStatusResponse} status @param {number} receivedMs
 */
async function findDrill(status, receivedMs) {
  const site = downSite(status);
  if (!site || runningDrill() || receivedMs - searchedMs < SEARCH_INTERVAL_MS) return;
  const filter = {
    action: "ClusterService",
    target: site.id,
    outcome: "OK",
    fromMs: Number(status.wallMs) - DRILL_MAX_MS,
  };
  const { entries } = await connection.call("AuditService/ListAuditEntries", filter, {
    avoidSite: site.id,
    patienceMs: 0,
  });
  searchedMs = receivedMs;
  const cells = [...cellHomes.peek()].filter(([, home]) => home === site.id).map(([cell]) => cell);
  const drill = joinDrill(
    status,
    entries.find(({ action }) => action.endsWith("Drill")),
    cells,
    receivedMs,
  );
  if (drill && !runningDrill()) lastDrill.value = advanceDrill(drill, status, receivedMs);
}

/** Adds what the status does not say, without delaying it. @param {api.GetStatusResponse} status */
async function supplement(status) {
  if (isSupplementing) return;
  isSupplementing = true;
  const receivedMs = Date.now();
  try {
    await learnHomes(status);
    await findDrill(status, receivedMs);
  } catch (error) {
    // After a failed call, the next status leads to another attempt.
    if (!(error instanceof ApiError)) reportError(error);
  } finally {
    isSupplementing = false;
  }
}

/** @param {AbortSignal} signal */
async function update(signal) {
  try {
    const data = await getStatus(signal);
    if (signal.aborted) return;
    batch(() => {
      const drill = runningDrill();
      latest.value = { data };
      if (drill) lastDrill.value = advanceDrill(drill, data, Date.now());
    });
    void supplement(data);
  } catch (error) {
    if (!(error instanceof ApiError)) reportError(error);
    else if (!signal.aborted) latest.value = { data: latest.peek().data, error };
  }
}

/** Polls for as long as the page is open. */
export async function pollStatus() {
  for (;;) {
    round = new AbortController();
    if (isScreenOpen || runningDrill()) await update(round.signal);
    await sleep(runningDrill() ? DRILL_INTERVAL_MS : INTERVAL_MS, round.signal);
  }
}

/** Returns the status, and keeps it up to date. @returns {import("../lib/hooks.js").Query<api.GetStatusResponse>} */
export function useStatus() {
  useEffect(() => {
    isScreenOpen = true;
    refresh();
    return () => {
      isScreenOpen = false;
      // The next visit must not begin with an old status.
      latest.value = {};
    };
  }, []);
  return { data: latest.value.data, error: latest.value.error, reload: refresh };
}

/** @param {api.GetStatusResponse} before @param {string} site @param {number} durationMs */
export async function startDrill(before, site, durationMs) {
  try {
    // The call has no idempotency key, so it is not retried.
    await connection.call("ClusterService/StartDrill", { site, durationMs }, { avoidSite: site, patienceMs: 0 });
  } catch (error) {
    // A drill that may have started must not run unattended.
    if (error instanceof ApiError && ["NETWORK", "OUTCOME_UNKNOWN"].includes(error.reason))
      endDrill(site).catch(() => {});
    throw error;
  }
  lastDrill.value = beginDrill(before, site, durationMs, Date.now());
  refresh();
}

/** @param {string} site */
export async function endDrill(site) {
  await connection.call("ClusterService/EndDrill", { site }, { avoidSite: site });
  const drill = runningDrill();
  if (drill?.site === site) lastDrill.value = { ...drill, isEnding: true };
}
