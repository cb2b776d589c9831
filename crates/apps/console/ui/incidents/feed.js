// The incidents that concern the user, for the rail's badge, toasts and the inbox's banner.

import { onTopic } from "../app/changes.js";
import { route } from "../app/router.js";
import { me } from "../app/session.js";
import { toast } from "../components/toast.js";
import { connection } from "../lib/api/connection.js";
import { signal } from "../lib/preact.js";
import { t } from "./messages.js";
import { isReported, isResponder, titleOf } from "./model.js";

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

async function loadIncidents() {
  const { incidents } = await connection.call("IncidentService/ListDeskIncidents", {});
  const before = deskIncidents.peek();
  if (JSON.stringify(incidents) === JSON.stringify(before)) return;
  deskIncidents.value = incidents;
  if (before) announce(before, incidents);
}

/** Keeps the list current for as long as the page is open. A failure keeps the old list. */
export function followIncidents() {
  onTopic("INBOX_TOPIC_INCIDENTS", loadIncidents);
}
