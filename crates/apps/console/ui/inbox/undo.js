// Offers to take back what the user has just done, in a toast and under a shortcut.
//
// Invariant: a ticket has at most one offer, because the cluster takes back only its latest change.

import { navigate } from "../app/router.js";
import { toast, toastError } from "../components/toast.js";
import { ApiError } from "../lib/api/connect.js";
import { signal } from "../lib/preact.js";
import { t } from "./messages.js";
import { isOpenItem, itemPath } from "./paths.js";
import { changesSettled, write } from "./ticket/data.js";

/** How long a change of status is offered. The cluster allows two more seconds for the network. */
const STATUS_UNDO_MS = 10_000;

/** @typedef {{ids: string[], run: () => void, withdraw: () => void}} Offer */

/** The offers that are shown, the newest last. */
const offers = signal(/** @type {Offer[]} */ ([]));

/**
 * Confirms a change with a button that undoes it. Returns a function that tells whether it is still offered.
 * @param {string[]} ids The tickets that it has changed. @param {string} text @param {() => Promise<unknown>} undo
 * @param {{durationMs?: number, tone?: "ok" | "accent"}} [options]
 */
export function offerUndo(ids, text, undo, { durationMs = STATUS_UNDO_MS, tone = "ok" } = {}) {
  for (const other of offers.peek()) if (other.ids.some((id) => ids.includes(id))) other.withdraw();
  /** @type {Offer} */
  const offer = {
    ids,
    run() {
      // This comes first, because `undo` may ask whether it is still offered.
      undo().catch(toastError);
      offer.withdraw();
    },
    withdraw() {
      dismissToast();
      offers.value = offers.peek().filter((other) => other !== offer);
    },
  };
  const dismissToast = toast(text, tone, { label: t("undo"), run: offer.run, durationMs });
  offers.value = [...offers.peek(), offer];
  setTimeout(offer.withdraw, durationMs);
  return () => offers.peek().includes(offer);
}

/** Takes back the user's latest change of these tickets' status. Returns the IDs of those that were restored. @param {string[]} ticketIds */
export async function undoStatus(ticketIds) {
  const { tickets, failures } = await write("TicketService/UndoStatusChange", { ticketIds });
  const unexpected = failures.find(({ reason }) => reason !== "NOT_ALLOWED");
  if (unexpected) throw new ApiError(unexpected);
  return tickets.map(({ ticketId }) => ticketId);
}

/** Confirms a change of status, and offers to undo it. A single ticket then opens again. @param {string[]} ticketIds @param {string} text */
export function offerStatusUndo(ticketIds, text) {
  offerUndo(ticketIds, text, async () => {
    const restored = await undoStatus(ticketIds);
    const kept = ticketIds.filter((id) => !restored.includes(id));
    if (restored.length > 0) toast(t("undone"));
    if (kept.length > 0) toast(t("notUndone", { count: kept.length, id: kept[0] ?? "" }), "bad");
    const [id = ""] = restored;
    if (ticketIds.length === 1 && id && !isOpenItem(id)) navigate(itemPath(id));
  });
}

/** Runs the newest offer. A change that is still on its way is the one that the user means. */
export async function undoLatest() {
  await changesSettled();
  setTimeout(() => offers.peek().at(-1)?.run());
}

/** Returns the palette's action, if there is something to undo. @returns {import("./shortcuts.js").Action | false} */
export const undoAction = () => offers.value.length > 0 && { label: t("undoLast"), key: "undo", onSelect: undoLatest };
