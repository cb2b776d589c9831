// The tickets screen: `/tickets?view=ID`, `/tickets?q=TEXT`, `/tickets/notifications` and `/tickets/TICKET_ID`.

import { route } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { CurrentDialog, showDialog } from "../components/form-dialogs.js";
import { whenLoaded } from "../components/states.js";
import { connection } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useLayoutEffect, useRef } from "../lib/preact.js";
import { pollNotifications, refreshCatalog, useLiveQuery } from "./data.js";
import { TicketList } from "./list.js";
import { Notifications } from "./notifications.js";
import { TicketPage } from "./ticket.js";
import { Views } from "./views.js";

export { unreadCount as badge } from "./data.js";

const CATALOG_POLL_MS = 60_000;
const VIEWS_POLL_MS = 15_000;

export function start() {
  void pollNotifications();
}

export function Screen() {
  const {
    segments: [, selected],
    query,
  } = route.value;
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const settings = useQuery(refreshCatalog, [], CATALOG_POLL_MS);
  const views = useLiveQuery(
    (signal) => connection.call("TicketService/ListTicketViews", {}, { signal }),
    [],
    VIEWS_POLL_MS,
  );
  const text = query.get("q") ?? "";
  const viewId = query.get("view") ?? (selected || text.trim() ? "" : hasRole("ROLE_SUPERVISOR") ? "active" : "mine");
  useLayoutEffect(() => {
    // The link that led here is gone, and the focus with it.
    if (document.activeElement === document.body)
      /** @type {HTMLElement | null | undefined} */ (main.current?.querySelector(".subject"))?.focus();
    return () => showDialog();
  }, [selected]);
  function content() {
    if (selected === "notifications") return html`<${Notifications} />`;
    if (selected) return html`<${TicketPage} key=${selected} ticketId=${selected} />`;
    const view = views.data?.views.find((candidate) => candidate.viewId === viewId);
    return html`<${TicketList} key=${`${viewId}\n${text.trim()}`} viewId=${viewId} view=${view} query=${text.trim()} />`;
  }
  return html`<main ref=${main} class="tickets ${selected && selected !== "notifications" ? "has-selection" : ""}">
    <${Views} views=${views} viewId=${viewId} text=${text} showsNotifications=${selected === "notifications"} />
    <div class="subject page" tabindex="-1">${whenLoaded(settings, content)}</div>
    <${CurrentDialog} />
  </main>`;
}
