// The list of the user's notifications. Opening a ticket marks its notifications as read.

import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { dateTime } from "../../lib/format.js";
import { html } from "../../lib/preact.js";
import { isOpenItem, itemPath } from "../paths.js";
import { markRead, notifications, refreshNotifications, unreadCount } from "../ticket/data.js";
import { label } from "../ticket/labels.js";
import { t } from "../ticket/messages.js";

/** @param {tickets.TicketNotification} notification */
function row({ notificationId, kind, ticketId, subject, actorName, wallMs, read }) {
  return html`<li key=${notificationId}><a class="row" href=${itemPath(ticketId)} aria-current=${isOpenItem(ticketId) ? "true" : undefined}>
    <span class="grow">
      <span class="clip ${read ? "" : "medium"}">${label(kind)}${actorName && html` · ${plain(actorName)}`}</span>
      <span class="clip muted sm">${ticketId} · ${plain(subject)}</span>
      <time class="muted xs">${dateTime(wallMs)}</time>
    </span>
    ${!read && html`<span class="badge accent">${t("unread")}</span>`}
  </a></li>`;
}

/** `children` appear above the rows. @param {{children?: import("../../lib/preact.js").Children}} props */
export function Notifications({ children }) {
  const { data, error } = notifications.value;
  return html`<section class="list" aria-label=${t("notifications")}>
    <header class="bar">
      <h2 class="grow clip">${t("notifications")}</h2>
      <button type="button" class="btn small" disabled=${unreadCount.value === 0} onClick=${() => markRead().catch(toastError)}>${t("markAllRead")}</button>
    </header>
    ${children}
    <div class="scroll">${whenLoaded(
      { data, error, reload: () => refreshNotifications().catch(toastError) },
      ({ notifications: all, missingCells }) => html`
        <${ErrorBanner} error=${error} /><${PartialBanner} cells=${missingCells} />
        ${
          all.length > 0
            ? html`<ul class="notifications" aria-label=${t("notifications")}>${all.map(row)}</ul>`
            : html`<${Empty} icon="bell" title=${t("noNotifications")} text=${t("noNotificationsText")} />`
        }`,
    )}
    </div>
  </section>`;
}
