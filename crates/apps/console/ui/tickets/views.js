// The first column: the search, the standard and saved views, and the form that saves one.

import { t as app } from "../app/messages.js";
import { navigate, route } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { field } from "../components/draft.js";
import { confirmAction, showDialog, showForm } from "../components/form-dialogs.js";
import { icon } from "../components/icon.js";
import { plain } from "../components/text.js";
import { sectionBody } from "../conversations/section.js";
import { withinBytes } from "../desk/completion.js";
import { number } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { CreateDialog } from "./create.js";
import { catalog, unreadCount, write } from "./data.js";
import { REQUIRED, UNASSIGNED, conditionFields, staffOptions } from "./fields.js";
import { viewName } from "./labels.js";
import { t } from "./messages.js";

const QUERY_BYTES_MAX = 256;

/** @param {string} viewId */
const viewPath = (viewId) => `/tickets?view=${encodeURIComponent(viewId)}`;

/** Opens the form for a saved view, which is new if it has no ID. @param {Input<tickets.TicketView>} view */
export function editView(view) {
  const { assignee, conditions } = view.filter ?? {};
  const flags = /** @type {const} */ (["mine", "breached", "escalated", "awaitingApproval", "problems", "byDueTime"]);
  showForm({
    title: t(view.viewId ? "editView" : "newView"),
    description: t("conditionsText"),
    wide: true,
    initial: view,
    fields: [
      field("name", t("name"), { attributes: { ...REQUIRED, maxlength: 128 } }),
      field("filter.query", t("containsWords"), { attributes: { maxlength: QUERY_BYTES_MAX } }),
      field("shared", t("shareView"), { kind: "flag", when: () => !view.viewId && hasRole("ROLE_SUPERVISOR") }),
      ...Object.values(conditionFields("filter.conditions", conditions)),
      field("filter.assignee", t("assignee"), {
        options: [["", t("any")], [UNASSIGNED, t("unassigned")], ...staffOptions()],
        read: () => (assignee === "" ? UNASSIGNED : assignee),
        write: (user) => [{ path: ["filter", "assignee"], value: user === UNASSIGNED ? "" : user }],
      }),
      ...flags.map((name) => field(`filter.${name}`, t(`only-${name}`), { kind: "flag" })),
    ],
    submit: async (edited) =>
      navigate(viewPath((await write("TicketService/SaveTicketView", { view: edited })).view?.viewId ?? "")),
  });
}

/** @param {tickets.TicketView} view */
export function deleteView({ viewId, name, shared }) {
  confirmAction(
    t("deleteQuestion", { name }),
    t(shared ? "deleteSharedViewText" : "deleteViewText"),
    t("deleteView"),
    async () => {
      await write("TicketService/DeleteTicketView", { viewId });
      navigate("/tickets");
    },
  );
}

/** @param {{currentTarget: HTMLInputElement}} event */
function search({ currentTarget: { value } }) {
  const path = value ? `/tickets?${new URLSearchParams({ q: withinBytes(value, QUERY_BYTES_MAX) })}` : "/tickets";
  navigate(path, { replace: route.peek().query.has("q") && !route.peek().segments[1] });
}

/**
 * @param {{views: import("../lib/hooks.js").Query<tickets.ListTicketViewsResponse>, viewId: string, text: string,
 *   showsNotifications: boolean}} props
 */
export function Views({ views, viewId, text, showsNotifications }) {
  /** @param {string} title @param {tickets.TicketView[]} members @param {boolean} isPartial */
  const group = (title, members, isPartial) =>
    members.length > 0 &&
    html`<p class="group">${title}</p>
      <ul aria-label=${title}>${members.map(
        (view) => html`<li key=${view.viewId}>
          <a href=${viewPath(view.viewId)} aria-current=${view.viewId === viewId ? "page" : undefined}>
            <span class="grow clip">${plain(viewName(view))}</span> <span class="num sm">${number(view.count)}${(view.hasMore || isPartial) && "+"}</span>
          </a>
        </li>`,
      )}</ul>`;
  const create = () => showDialog((onClose) => html`<${CreateDialog} onClose=${onClose} />`);
  return html`<nav class="views" aria-label=${t("views")}>
    <div class="bar">
      <h1 class="grow">${app("tickets")}</h1>
      <button type="button" class="btn square primary" aria-label=${t("newTicket")} title=${t("newTicket")} onClick=${create}>${icon("plus")}</button>
    </div>
    <div role="search"><label class="input">${icon("search", "s")}
      <input type="search" autocomplete="off" aria-label=${t("search")} placeholder=${t("search")} value=${text} onInput=${search} />
    </label></div>
    <div class="scroll">
      <a href="/tickets/notifications" aria-current=${showsNotifications ? "page" : undefined}>
        ${icon("bell")}<span class="grow">${t("notifications")}</span> ${unreadCount.value > 0 && html`<span class="count">${unreadCount.value}</span>`}
      </a>
      ${sectionBody(
        views,
        ({ views: all, missingCells: { length } }) => html`
          ${group(
            t("views"),
            all.filter((view) => view.standard),
            length > 0,
          )}
          ${group(
            t("sharedViews"),
            all.filter((view) => !view.standard && view.shared),
            length > 0,
          )}
          ${group(
            t("ownViews"),
            all.filter((view) => !view.standard && !view.shared),
            length > 0,
          )}`,
      )}
      ${catalog.value && html`<button type="button" class="btn ghost" onClick=${() => editView({})}>${icon("list-filter")}${t("newView")}</button>`}
    </div>
  </nav>`;
}
