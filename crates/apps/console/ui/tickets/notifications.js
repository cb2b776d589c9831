// The list of the user's notifications. Opening a ticket marks its notifications as read.

import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { toastError } from "../components/toast.js";
import { dateTime } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { markRead, notifications, refreshNotifications, unreadCount } from "./data.js";
import { label, ticketPath } from "./labels.js";
import { t } from "./messages.js";

/** @param {tickets.TicketNotification} notification */
function row({ notificationId, kind, ticketId, subject, actorName, wallMs, read }) {
  return html`<li key=${notificationId}><a class="row" href=${ticketPath(ticketId)}>
    <span class="grow">
      <span class="clip ${read ? "" : "medium"}">${label(kind)}${actorName && html` · ${plain(actorName)}`}</span>
      <span class="clip muted sm">${ticketId} · ${plain(subject)}</span>
    </span>
    ${!read && html`<span class="badge accent">${t("unread")}</span>`}<time class="muted sm">${dateTime(wallMs)}</time>
  </a></li>`;
}

export function Notifications() {
  const { data, error } = notifications.value;
  return html`<header class="bar">
      <h2 class="grow">${t("notifications")}</h2>
      <button type="button" class="btn" aria-disabled=${unreadCount.value === 0} onClick=${() => markRead().catch(toastError)}>${t("markAllRead")}</button>
    </header>
    <div class="scroll listing">${whenLoaded(
      { data, error, reload: refreshNotifications },
      ({ notifications: all, missingCells }) => html`
        <${ErrorBanner} error=${error} /><${PartialBanner} cells=${missingCells} />
        ${
          all.length > 0
            ? html`<ul class="notifications" aria-label=${t("notifications")}>${all.map(row)}</ul>`
            : html`<${Empty} icon="bell" title=${t("noNotifications")} text=${t("noNotificationsText")} />`
        }`,
    )}
    </div>`;
}
