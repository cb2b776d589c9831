// The cluster's latest status and the last drill. The status is polled while the screen is open or a drill is running.

import { ApiError } from "../lib/connect.js";
import { connection, sleep } from "../lib/connection.js";
import { batch, signal, useEffect } from "../lib/preact.js";
import { storedSignal } from "../lib/storage.js";
import { sitesOf } from "./health.js";
import { advanceDrill, beginDrill } from "./timeline.js";

const INTERVAL_MS = 2_000;
const DRILL_INTERVAL_MS = 250;

const latest = signal(/** @type {{data?: api.GetStatusResponse, error?: ApiError}} */ ({}));
/** The last drill that was started in this browser. */
export const lastDrill = storedSignal("cluster.drill", /** @type {import("./timeline.js").Drill | undefined} */ (undefined));

let isScreenOpen = false;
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
  return avoidSite ? connection.call("ClusterService/GetStatus", {}, { signal, avoidSite, patienceMs: 0 }).catch(() => status) : status;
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
    if (error instanceof ApiError && ["NETWORK", "OUTCOME_UNKNOWN"].includes(error.reason)) endDrill(site).catch(() => {});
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
