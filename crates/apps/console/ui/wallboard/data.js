// Loads what the wallboard shows, and keeps it current.

import { route } from "../app/router.js";
import { me } from "../app/session.js";
import { isRecovering } from "../cluster/health.js";
import { tokenAfter } from "../components/states.js";
import { toastError } from "../components/toast.js";
import { isActiveCall } from "../inbox/conversation/summary.js";
import { listCalls } from "../inbox/voice/cards.js";
import { isLive } from "../inbox/voice/model.js";
import { isPhoneLine, softphone } from "../inbox/voice/softphone.js";
import { connection, sleep } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { useEffect, useState } from "../lib/preact.js";

const LIVE_INTERVAL_MS = 2_000;
const AGENTS_INTERVAL_MS = 3_000;
const CALLS_INTERVAL_MS = 5_000;
/** How many callbacks and voicemails are checked for a call, which takes a request each. */
const CALLBACKS_MAX = 50;
const BACKLOG_INTERVAL_MS = 5_000;
const TREND_INTERVAL_MS = 15_000;
const REOPEN_MS = 10_000;
const PAGE_SIZE = 1_000;

/** The periods of the trends, in minutes. */
export const PERIODS = [15, 60, 240];

/** The site or queue that the tiles are about. If both are empty, it is the whole contact center. @typedef {{site: string, queue: string}} Scope */

/** Returns the scope that the address selects. A supervisor with limits has no total, and starts with their first site or queue. */
export function currentScope() {
  const { sites, queues } = me();
  const site = route.value.query.get("site") ?? "";
  const queue = site ? "" : (route.value.query.get("queue") ?? "");
  if (site || queue) return { site, queue };
  return { site: sites[0] ?? "", queue: sites.length > 0 ? "" : (queues[0] ?? "") };
}

export function currentPeriod() {
  return PERIODS.find((minutes) => String(minutes) === route.value.query.get("minutes")) ?? 60;
}

/** Returns true if the user is limited to some sites or queues. */
export const isLimited = () => me().sites.length + me().queues.length > 0;

/** The figures and alerts. */
export function useBoard() {
  return useQuery((signal) => connection.call("WallboardService/GetWallboard", {}, { signal }), [], LIVE_INTERVAL_MS);
}

/** The figures of the tickets. @param {Scope} scope */
export function useBacklog(scope) {
  return useQuery(
    (signal) => connection.call("TicketService/GetTicketBacklog", scope, { signal }),
    [scope],
    BACKLOG_INTERVAL_MS,
  );
}

/** The channel accounts and their health. */
export function useChannels() {
  return useQuery((signal) => connection.call("ChannelService/ListChannels", {}, { signal }), [], LIVE_INTERVAL_MS);
}

/** @param {Scope} scope @param {number} minutes */
export function useTrend(scope, minutes) {
  const request = { ...scope, windowMs: minutes * 60_000 };
  return useQuery(
    (signal) => connection.call("WallboardService/GetTrend", request, { signal }),
    [request],
    TREND_INTERVAL_MS,
  );
}

/**
 * Shows a recovering site as degraded instead of down.
 * @param {api.SiteView[]} sites @returns {api.SiteView[]}
 */
function useCurrentSites(sites) {
  const down = sites.filter(({ state }) => state === "SITE_STATE_DOWN").map(({ site }) => site);
  const { data: nodes = [] } = useQuery(
    async (signal) =>
      down.length > 0 ? (await connection.call("ClusterService/GetStatus", {}, { signal })).nodes : [],
    down,
    down.length > 0 ? LIVE_INTERVAL_MS : 0,
  );
  return sites.map((view) => (isRecovering(nodes, view) ? { ...view, state: "SITE_STATE_DEGRADED" } : view));
}

/** The state of the queues and sites, or undefined until the first update. */
export function useStats() {
  const [stats, setStats] = useState(/** @type {api.RealtimeStats | undefined} */ (undefined));
  useEffect(() => {
    const controller = new AbortController();
    const request = () => ({ intervalMs: LIVE_INTERVAL_MS });
    const { signal } = controller;
    // A wallboard runs unattended, so it also tries again after a refusal.
    void (async () => {
      for (let round = 0; !signal.aborted; round++) {
        await connection
          .stream(
            "SupervisorService/WatchRealtimeStats",
            request,
            (update) => update.stats && setStats(update.stats),
            signal,
          )
          .catch((error) => round === 0 && toastError(error));
        await sleep(REOPEN_MS, signal);
      }
    })();
    return () => controller.abort();
  }, []);
  const sites = useCurrentSites(stats?.sites ?? []);
  return stats && { ...stats, sites };
}

/** @param {AbortSignal} signal */
async function loadAgentsOnCalls(signal) {
  const active = /** @type {api.ConversationSummary[]} */ ([]);
  let pageToken = "";
  do {
    const page = await connection.call(
      "SupervisorService/ListConversations",
      { state: "CONVERSATION_STATE_ACTIVE", pageSize: PAGE_SIZE, pageToken },
      { signal },
    );
    active.push(...page.conversations.filter(({ account }) => isPhoneLine(account)));
    pageToken = tokenAfter(page, page.conversations.length < PAGE_SIZE);
  } while (pageToken);
  const callbackIds = active.flatMap((found) => (isActiveCall(found) ? [] : found.conversationId));
  const calls = await listCalls(callbackIds.slice(0, CALLBACKS_MAX), signal);
  const calledIds = new Set(calls.filter(isLive).map(({ conversationId }) => conversationId));
  const live = active.filter((found) => isActiveCall(found) || calledIds.has(found.conversationId));
  return new Set(live.map(({ agent }) => agent));
}

/** The IDs of the agents who are on a call. Polls nothing in a cluster without Asterisk. */
export function useAgentsOnCalls() {
  const hasPhone = !!softphone.value;
  const load = async (/** @type {AbortSignal} */ signal) => (hasPhone ? loadAgentsOnCalls(signal) : undefined);
  return useQuery(load, [hasPhone], hasPhone ? CALLS_INTERVAL_MS : 0);
}

/** Every agent that the user supervises. */
export function useAgents() {
  /** @param {AbortSignal} signal */
  async function load(signal) {
    const [agents, missingCells] = [/** @type {api.AgentSummary[]} */ ([]), new Set(/** @type {string[]} */ ([]))];
    let pageToken = "";
    do {
      const page = await connection.call(
        "SupervisorService/ListAgents",
        { pageSize: PAGE_SIZE, pageToken },
        { signal },
      );
      agents.push(...page.agents);
      for (const cell of page.missingCells) missingCells.add(cell);
      pageToken = page.nextPageToken;
    } while (pageToken);
    return { agents, missingCells: [...missingCells] };
  }
  return useQuery(load, [], AGENTS_INTERVAL_MS);
}
