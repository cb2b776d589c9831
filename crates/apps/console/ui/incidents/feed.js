// The incidents that concern the user, for the rail's badge, toasts and the desk's banner.

import { route } from "../app/router.js";
import { me } from "../app/session.js";
import { toast } from "../components/toast.js";
import { connection, sleep } from "../lib/connection.js";
import { signal } from "../lib/preact.js";
import { t } from "./messages.js";
import { isReported, isResponder, titleOf } from "./model.js";

const POLL_INTERVAL_MS = 4_000;

/** Most severe first. Undefined until the first answer. */
export const deskIncidents = signal(/** @type {incidents.Incident[] | undefined} */ (undefined));

/**
 * Shows a toast for each incident that newly needs the user.
 * @param {incidents.Incident[]} before @param {incidents.Incident[]} after
 */
function announce(before, after) {
  for (const incident of after.filter(isResponder)) {
    const { incidentId: id, state, openedBy } = incident;
    const isKnown = before.some(
      (earlier) => earlier.incidentId === id && earlier.state === state && isResponder(earlier),
    );
    const [screen, shownId] = route.peek().segments;
    const isOnScreen = screen === "incidents" && (shownId === id || (shownId === "new" && openedBy === me().name));
    if (!isKnown && !isOnScreen)
      toast(t(isReported(incident) ? "toastReported" : "toastOpened", { id, title: titleOf(incident) }), "bad");
  }
}

/** Keeps the list current for as long as the page is open. A failure keeps the old list. */
export async function pollIncidents() {
  for (;;) {
    const response = await connection.call("IncidentService/ListDeskIncidents", {}).catch(() => undefined);
    const before = deskIncidents.peek();
    if (response && JSON.stringify(response.incidents) !== JSON.stringify(before)) {
      deskIncidents.value = response.incidents;
      if (before) announce(before, response.incidents);
    }
    await sleep(POLL_INTERVAL_MS);
  }
}
