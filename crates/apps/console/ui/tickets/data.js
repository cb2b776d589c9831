// What all ticket views share: the settings, the user's notifications, and writes.

import { connection, newId, sleep } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { computed, signal, useEffect } from "../lib/preact.js";

const NOTIFICATIONS_POLL_MS = 4_000;

/** The settings and the staff users, as they were last loaded. */
export const catalog = signal(/** @type {tickets.GetTicketSettingsResponse | undefined} */ (undefined));
/** The user's notifications, and why the last poll failed. */
export const notifications = signal(
  /** @type {{data?: tickets.ListTicketNotificationsResponse, error?: import("../lib/connect.js").ApiError}} */ ({}),
);
export const unreadCount = computed(() => notifications.value.data?.unreadCount ?? 0);
/** Counts this page's writes, so that every list can load again after one. */
const writes = signal(0);

/** @param {AbortSignal} [signal] */
export async function refreshCatalog(signal) {
  const loaded = await connection.call("TicketService/GetTicketSettings", {}, { signal });
  catalog.value = loaded;
  return loaded;
}

export async function refreshNotifications() {
  notifications.value = await connection.call("TicketService/ListTicketNotifications", {}).then(
    (data) => ({ data }),
    (error) => ({ data: notifications.peek().data, error }),
  );
}

export async function pollNotifications() {
  for (;;) {
    await refreshNotifications();
    await sleep(NOTIFICATIONS_POLL_MS);
  }
}

/** Marks the notifications about one ticket as read, or all of them. */
export async function markRead(ticketId = "") {
  await connection.call("TicketService/MarkTicketNotificationsRead", { ticketId });
  await refreshNotifications();
}

/**
 * Sends a write, with a new request ID unless it has one. Lists load again even after a failure, which can be a conflict.
 * @template {keyof Calls} Method @param {Method} method @param {Input<Calls[Method]["request"]>} request
 */
export function write(method, request) {
  return connection
    .call(method, /** @type {CallRequest<Method>} */ ({ requestId: newId(), ...Object(request) }))
    .finally(() => writes.value++);
}

/** Calls `reload` after each write. @param {() => void} reload */
export function useReloadAfterWrites(reload) {
  useEffect(() => {
    const before = writes.peek();
    return writes.subscribe((count) => count > before && reload());
  }, []);
}

/**
 * Like `useQuery`, and loads again after each write.
 * @template T @param {(signal: AbortSignal) => Promise<T>} load @param {unknown[]} inputs @param {number} intervalMs
 */
export function useLiveQuery(load, inputs, intervalMs) {
  const query = useQuery(load, inputs, intervalMs);
  useReloadAfterWrites(query.reload);
  return query;
}
