// The second column: a view's tickets and the agent's own conversations, with order, filter and selection.

import { followChats, missingCells as silentCells, views } from "../../app/changes.js";
import { route, setQuery } from "../../app/router.js";
import { hasRole } from "../../app/session.js";
import { ExportButton } from "../../components/export.js";
import { icon } from "../../components/icon.js";
import { Menu } from "../../components/menu.js";
import { t as common } from "../../components/messages.js";
import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { useChange, useTick } from "../../lib/hooks.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../lib/preact.js";
import { conversations, findWork, missingCells } from "../agent/store.js";
import { byRisk, shownStage } from "../agent/work.js";
import { isMailbox } from "../channels/channels.js";
import { invitationProblem, invitations } from "../invitations.js";
import { t } from "../messages.js";
import { isOpenItem, openId, setListed } from "../paths.js";
import { draftKey, linkTicket } from "../thread/saved.js";
import { useActions } from "../shortcuts.js";
import { label, viewName } from "../ticket/labels.js";
import { t as tickets } from "../ticket/messages.js";
import { withUnsaved } from "../ticket/unsaved.js";
import { BulkActions, useSelection } from "./bulk.js";
import { loadSheet } from "./export.js";
import { FilterPanel, clearFilter, currentFilter, isFiltered } from "./filter.js";
import { PAGE_SIZE, useListing } from "./listing.js";
import { GROUPS, holdStill } from "./model.js";
import { isListInUse } from "./pointer.js";
import { invitationRow, itemRow } from "./rows.js";
import { deleteView, editView } from "./views.js";

/** @typedef {import("./model.js").Row} Row */
/** @typedef {import("./model.js").Order} Order */

const ORDERS = /** @type {const} */ (["due", "newest", "oldest"]);

/** @param {string} viewId @param {tickets.TicketView} [view] @returns {Order} */
function orderOf(viewId, view) {
  const chosen = ORDERS.find((order) => order === route.value.query.get("order"));
  const isByDeadline = view?.filter?.byDueTime || viewId === "mine" || viewId === "unassigned";
  return chosen ?? (isByDeadline ? "due" : view?.filter?.oldestFirst ? "oldest" : "newest");
}

/** @param {import("../agent/work.js").Work} work @returns {import("./model.js").Group} */
function groupOf(work) {
  const stage = shownStage(work);
  return stage !== "active" ? stage : isMailbox(work.summary.account) ? "others" : "live";
}

/**
 * Joins tickets with the agent's conversations. Their chats come first, the longest wait for a reply at the top.
 * @param {tickets.Ticket[]} listed @param {boolean} hasOwn Adds the conversations whose tickets are not listed. @returns {Row[]}
 */
function joinRows(listed, hasOwn) {
  const own = byRisk(conversations.value).flatMap((work) => {
    const ticket = listed.find(
      ({ ticketId, conversationId }) => conversationId === work.id || ticketId === draftKey(work.id),
    );
    return hasOwn || (ticket && work.removal === undefined)
      ? [{ id: work.id, group: groupOf(work), work, ticket }]
      : [];
  });
  const inOrder = listed.flatMap((ticket) => {
    const joined = own.filter((row) => row.ticket === ticket);
    /** @type {Row} */
    const alone = { id: ticket.ticketId, group: ticket.live ? "live" : "others", ticket };
    return joined.length > 0 ? joined.filter(({ group }) => group === "others") : [alone];
  });
  const rows = [...own.filter(({ group, ticket }) => group !== "others" || !ticket), ...inOrder];
  return GROUPS.flatMap((group) => rows.filter((row) => row.group === group));
}

/** @param {{rows: Row[], invited: desk.InboxItem[], selection: ReturnType<typeof useSelection>}} props */
function Rows({ rows: current, invited, selection }) {
  useTick();
  const shown = useRef(current);
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  shown.current = isListInUse() ? holdStill(shown.current, current) : current;
  const rows = shown.current;
  const ids = [
    ...invited.map(({ conversationId }) => conversationId),
    ...rows.filter((row) => !row.isGone).map(({ id }) => id),
  ];
  // Reading a live chat costs a call to its cell, and its transcript would be old by the time it is opened.
  const prefetchable = rows.filter(({ ticket, work }) => !work && !ticket?.live).map(({ id }) => id);
  useLayoutEffect(() => setListed(ids, prefetchable));
  useLayoutEffect(() => () => setListed([], []), []);
  useEffect(() => void root.current?.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest" }), [openId()]);
  const chatIds = rows.flatMap(({ ticket, work }) =>
    !work && ticket?.live && ticket.assignee ? [ticket.conversationId] : [],
  );
  useEffect(() => followChats(chatIds), [chatIds.toSorted().join()]);
  const lines = rows.flatMap((row, at) => {
    const line = itemRow(row, !!row.ticket && selection.has(row.ticket), selection.toggle);
    if (rows[at - 1]?.group === row.group) return [line];
    const count = rows.filter(({ group }) => group === row.group).length;
    return [html`<h3 key="${row.group} ${row.id}" class="group">${t(`group-${row.group}`)} · ${count}</h3>`, line];
  });
  return html`<div ref=${root} class="list-rows ${selection.chosen.length > 0 ? "is-selecting" : ""}">
    ${invited.length > 0 && html`<h3 class="group">${t("invitations")} · ${invited.length}</h3>`}
    ${invited.map(invitationRow)}${lines}
  </div>`;
}

/** @param {{view?: tickets.TicketView}} props */
function ViewMenu({ view }) {
  if (!view || view.standard || (view.shared && !hasRole("ROLE_SUPERVISOR"))) return null;
  /** @type {import("../../components/menu.js").MenuItems} */
  const items = [
    { label: tickets("editView"), icon: "pencil", onSelect: () => editView(view) },
    { label: tickets("deleteView"), icon: "trash-2", onSelect: () => deleteView(view) },
  ];
  return html`<${Menu} class="btn small square ghost" label=${tickets("viewActions")} items=${items}>${icon("ellipsis")}<//>`;
}

/** @param {{order: Order}} props */
function OrderMenu({ order }) {
  const items = ORDERS.map((choice) => ({
    label: t(`order-${choice}`),
    checked: choice === order,
    onSelect: () => setQuery({ order: choice }),
  }));
  return html`<${Menu} class="btn small ghost" items=${items}>${t(`order-${order}`)}${icon("chevron-down")}<//>`;
}

/** @param {string} viewId @param {boolean} isNarrowed */
function emptyState(viewId, isNarrowed) {
  if (isNarrowed)
    return html`<${Empty} icon="search" tone="neutral" title=${tickets("noMatches")} text=${tickets("noMatchesText")} />`;
  if (viewId === "mine") return html`<p class="none muted">${t("noConversations")}</p>`;
  if (viewId === "mentions")
    return html`<${Empty} icon="at-sign" tone="neutral" title=${t("noMentions")} text=${t("noMentionsText")} />`;
  return html`<${Empty} icon="inbox" tone="neutral" title=${tickets("emptyView")} text=${tickets("emptyViewText")} />`;
}

/** `children` appear above the rows. @param {{viewId: string, children?: import("../../lib/preact.js").Children}} props */
export function TicketList({ viewId, children }) {
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const [wantsFilter, setWantsFilter] = useState(false);
  const view = views.value.find((candidate) => candidate.viewId === viewId);
  const filter = currentFilter();
  const order = orderOf(viewId, view);
  const isNarrowed = isFiltered(filter);
  const isSearch = !!(filter.query || view?.filter?.query);
  const listing = useListing({ viewId, filter, order, isSearch }, view && !view.standard ? view.revision : "");
  const listed = listing.data?.tickets.map(withUnsaved) ?? [];
  const selection = useSelection(listed);
  const rows = joinRows(listed, viewId === "mine" && !isNarrowed);
  const invited = viewId === "mentions" && !isNarrowed ? invitations.value : [];
  // A cell that was silent has tickets that the list lacks.
  useChange(silentCells.value.length, (count, before) => count < before && listing.reload());
  useEffect(() => {
    for (const { ticketId, conversationId } of listed)
      if (findWork(conversationId)) linkTicket(conversationId, ticketId);
  }, [listing.data, conversations.value.length]);

  function showFilter() {
    setWantsFilter(true);
    requestAnimationFrame(() =>
      /** @type {HTMLElement | null | undefined} */ (root.current?.querySelector("[type=search]"))?.focus(),
    );
  }
  function hideFilter() {
    setWantsFilter(false);
    clearFilter();
  }
  const open = listed.find(({ ticketId }) => isOpenItem(ticketId));
  useActions([
    { label: t("keyFilter"), key: "filter", onSelect: showFilter },
    open && { label: t("keySelect"), key: "select", onSelect: () => selection.toggle(open) },
    listed.length > 0 && { label: tickets("selectAll"), onSelect: () => selection.set(listed) },
  ]);
  const hasFilter = wantsFilter || isNarrowed;
  const title = view ? viewName(view) : label(`view-${viewId}`, {}, "");
  const problem = viewId === "mentions" ? invitationProblem.value : { cells: [] };
  const ownCells = viewId === "mine" ? (missingCells.value ?? []).map((cell) => `c${cell}`) : [];
  const cells = new Set([...(listing.data?.missingCells ?? []), ...silentCells.value, ...problem.cells, ...ownCells]);
  const isEmpty = rows.length + invited.length === 0;
  return html`<section ref=${root} class="list" aria-label=${title || t("conversations")}>
    <header class="bar">
      <h2 class="grow clip">${plain(title)}</h2>
      ${!isSearch && html`<${OrderMenu} order=${order} />`}
      <button type="button" class="btn small square ghost" aria-label=${t("filter")} title=${t("filter")} aria-expanded=${hasFilter}
        onClick=${hasFilter ? hideFilter : showFilter}>${icon(hasFilter ? "x" : "list-filter")}</button>
      ${listed.length > 0 && html`<${ExportButton} name=${title} load=${() => loadSheet({ viewId, filter, order, isSearch })} />`}
      <${ViewMenu} view=${view} />
    </header>
    ${hasFilter && html`<${FilterPanel} view=${view} filter=${filter} />`}
    ${children}
    <div class="scroll">
      <${ErrorBanner} error=${(listing.data || !isEmpty ? listing.error : undefined) ?? problem.error} />
      <${PartialBanner} cells=${[...cells]} isSearch=${isSearch} />
      <${Rows} rows=${rows} invited=${invited} selection=${selection} />
      ${isEmpty && whenLoaded(listing, ({ hasMore }) => !hasMore && cells.size === 0 && emptyState(viewId, isNarrowed))}
      ${isNarrowed && listing.data && html`<p class="sr" role="status">${tickets("ticketCount", { count: listed.length })}</p>`}
      ${isSearch && listed.length === PAGE_SIZE && html`<p class="none muted sm">${tickets("bestMatches", { limit: PAGE_SIZE })}</p>`}
      ${!isSearch && listing.data?.hasMore && html`<button type="button" class="btn small more" onClick=${listing.showMore}>${common("showMore")}</button>`}
    </div>
    ${selection.chosen.length > 0 && html`<${BulkActions} listed=${listed} selection=${selection} onDone=${listing.reload} />`}
  </section>`;
}
