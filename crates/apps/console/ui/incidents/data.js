// Loads what the screen shows, and keeps it current.

import { allPages } from "../components/list.js";
import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { useEffect } from "../lib/preact.js";
import { canManage, worstFirst } from "./model.js";

const REFRESH_MS = 3_000;

/** The incidents that are not resolved, worst first. */
export function useActiveIncidents() {
  return useQuery(
    async (signal) => {
      const pages = await allPages((pageToken) =>
        connection.call("IncidentService/ListIncidents", { activeOnly: true, pageToken }, { signal }),
      );
      return worstFirst(pages.flatMap((page) => page.incidents));
    },
    [],
    REFRESH_MS,
  );
}

/** @param {string} incidentId */
export function useIncident(incidentId, intervalMs = REFRESH_MS) {
  return useQuery(
    async (signal) => {
      const response = await connection.call("IncidentService/GetIncident", { incidentId }, { signal });
      return { ...response, incident: /** @type {incidents.Incident} */ (response.incident) };
    },
    [incidentId],
    intervalMs,
  );
}

/** The playbooks. Agents cannot read them, and get an empty list. */
export async function loadPlaybooks() {
  return canManage() ? (await connection.call("IncidentService/ListPlaybooks", {})).playbooks : [];
}

/** The sites, channel accounts, queues and playbooks that a form offers. */
export function useChoices() {
  return useQuery(async (signal) => {
    const [{ sites, queues }, { channels }, playbooks] = await Promise.all([
      connection.call("DeskService/GetDirectory", {}, { signal }),
      connection.call("ChannelService/ListChannels", {}, { signal }),
      loadPlaybooks(),
    ]);
    return { sites: sites.map(({ site }) => site), queues: queues.map(({ queue }) => queue), channels, playbooks };
  }, []);
}

/** @typedef {NonNullable<ReturnType<typeof useChoices>["data"]>} Choices */

/** Loads a query again shortly after each answer. @param {import("../lib/hooks.js").Query<unknown>} query */
export function useRefresh({ data, error, reload }) {
  useEffect(() => {
    const timer = data || error ? setTimeout(reload, REFRESH_MS) : undefined;
    return () => clearTimeout(timer);
  }, [data, error]);
}
