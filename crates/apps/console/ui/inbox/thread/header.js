// The bar above the timeline: what is open, who else is there, and the actions on it.

import { viewers } from "../../app/changes.js";
import { hasRole, me } from "../../app/session.js";
import { icon } from "../../components/icon.js";
import { Menu } from "../../components/menu.js";
import { plain } from "../../components/text/text.js";
import { toast, toastError } from "../../components/toast.js";
import { connection } from "../../lib/api/connection.js";
import { duration } from "../../lib/format.js";
import { useAction, useTick } from "../../lib/hooks.js";
import { language } from "../../lib/i18n.js";
import { ariaKeys, keyNames } from "../../lib/keys.js";
import { agentName, idsOf, queueName, siteName } from "../../lib/names.js";
import { html, useState } from "../../lib/preact.js";
import { resolve, toggleHold } from "../agent/actions.js";
import { ConsultDialog } from "../agent/consult.js";
import { TransferDialog } from "../agent/transfer.js";
import { customerName, isOpen, shownStage, stageOf } from "../agent/work.js";
import { supervisorActions } from "../conversation/actions.js";
import { StateBadge, hasEnded, isActiveCall } from "../conversation/summary.js";
import { t } from "../messages.js";
import { isOpenItem, openNext } from "../paths.js";
import { usePrinting } from "../print/index.js";
import { procedureAction } from "../procedures.js";
import { useActions } from "../shortcuts.js";
import { pick, setStatus, snooze } from "../ticket/actions.js";
import { changeInBackground, changeTicket } from "../ticket/data.js";
import { askForAssignee, askForCustomer, askForMerge } from "../ticket/dialogs.js";
import { followAction } from "../ticket/followers.js";
import { customerOf, isActive, isMerged, isWorkable, marks, stateBadge, urgentMarks } from "../ticket/labels.js";
import { t as tickets } from "../ticket/messages.js";
import { reportProblem } from "../ticket/related.js";
import { askForSpam, restoreFromSpam } from "../ticket/spam.js";
import { askForNumber, calleeOf, canDial } from "../voice/actions.js";
import { MonitorButtons } from "../voice/cards.js";
import { t as phone } from "../voice/messages.js";
import { isPhoneItem, isPhoneLine } from "../voice/softphone.js";
import { callIn } from "../voice/store.js";

/** @typedef {import("../ticket/page.js").Item} Item */
/** An action that `isButton` is in the bar, and any other in its menu. @typedef {import("../shortcuts.js").Action & {isButton?: boolean}} Action */
/** Makes a handler that runs a step unless one is running, and reports its failure. @typedef {(step: () => Promise<unknown>) => () => void} Run */

function Viewers() {
  const typing = viewers.value.filter((viewer) => viewer.typing);
  const shown = typing.length > 0 ? typing : viewers.value;
  const names = new Intl.ListFormat(language.value).format(shown.map(({ displayName, user }) => displayName || user));
  return html`<span class="viewers clip ${typing.length > 0 ? "warn" : "teal"}" role="status">
    ${shown.length > 0 && [icon(typing.length > 0 ? "pencil" : "eye", "s"), t(typing.length > 0 ? "alsoTyping" : "alsoViewing", { names, count: shown.length })]}
  </span>`;
}

/** @param {{item: Item, channel: string, isChat: boolean, hasDetails: boolean}} props */
export function Title({ item: { ticket, work, watched }, channel, isChat, hasDetails }) {
  useTick();
  const followed = watched?.isFollowed ? watched.conversation : undefined;
  const summary = work?.summary ?? followed;
  const name = summary ? customerName(summary) : ticket && customerOf(ticket);
  const title = (isChat && name) || ticket?.subject || name || "";
  const stage = work && shownStage(work);
  const isLive = summary && isChat && (isOpen(work) || (!!followed && !hasEnded(followed)));
  const facts = [
    ticket?.ticketId,
    channel,
    followed && agentName(followed.agent),
    queueName(summary?.queue ?? ticket?.queue),
    isLive && idsOf("site").length > 1 && siteName(summary.site),
    isLive && t("openFor", { time: duration(connection.now() - Number(summary.openedWallMs)) }),
  ];
  return html`<div class="grow">
    <div class="row">
      <h2 class="clip" title=${title}>${plain(title)}</h2>
      ${stage && stage !== "active" && html`<span class="badge">${t(stage)}</span>`}
      ${followed && html`<${StateBadge} conversation=${followed} />`}
      ${ticket && !isWorkable(ticket) && stateBadge(ticket.status)}${ticket && marks(ticket)}${ticket && !hasDetails && urgentMarks(ticket)}
    </div>
    <p class="row tight muted sm"><span class="clip">${facts.filter(Boolean).join(" · ")}</span><${Viewers} /></p>
  </div>`;
}

/**
 * @param {import("../agent/work.js").Work} work @param {boolean} isChat @param {Run} run @param {(dialog: string) => void} open
 * @returns {(Action | false)[]}
 */
function conversationActions(work, isChat, run, open) {
  const isHeld = stageOf(work) === "onHold";
  // The call bar has the controls of a call.
  if (callIn(work.id)) return [];
  return [
    (isHeld || !isPhoneLine(work.summary.account)) && {
      label: t(isHeld ? "resume" : "hold"),
      icon: isHeld ? "play" : "pause",
      key: "hold",
      isButton: isChat || isHeld,
      onSelect: run(() => toggleHold(work)),
    },
    {
      label: t("transfer"),
      icon: "arrow-right-left",
      key: "transfer",
      isButton: isChat,
      onSelect: () => open("transfer"),
    },
    { label: t("consult"), icon: "users", key: "consult", onSelect: () => open("consult") },
    { label: t("resolveWithWrapUp"), icon: "pencil", onSelect: run(() => resolve(work, true)) },
  ];
}

/** @param {Item} item @param {tickets.Ticket} ticket @param {boolean} isInChat @param {Run} run @returns {(Action | false)[]} */
function ticketActions(item, ticket, isInChat, run) {
  const { status, assignee, problem } = ticket;
  const mayPick = isWorkable(ticket) && (!assignee || ticket.released) && !isOpen(item.work);
  const change = (/** @type {tickets.TicketStatus} */ next) => run(() => setStatus(item, next));
  const snoozeTicket = () => snooze(item, ticket);
  const assignToMe = () => changeInBackground(ticket, { assignee: me().name });
  const markAsSpam = () => askForSpam([ticket], () => isOpenItem(item.id) && openNext());
  // The block that was lifted is not known any more, so the undo asks for it.
  const notSpam = run(() => restoreFromSpam([ticket.ticketId], async () => markAsSpam()));
  return [
    ticket.spam && { label: tickets("notSpam"), icon: "undo-2", isButton: true, onSelect: notSpam },
    mayPick && { label: t("pick"), icon: "hand", key: "pick", isButton: true, onSelect: run(() => pick(ticket)) },
    problem &&
      isActive(ticket) && {
        label: tickets("reportProblem"),
        icon: "megaphone",
        isButton: true,
        onSelect: () => reportProblem(ticket),
      },
    !isWorkable(ticket) &&
      !ticket.spam && {
        label: t("reopen"),
        icon: "rotate-ccw",
        key: "reopen",
        isButton: true,
        onSelect: change("TICKET_STATUS_OPEN"),
      },
    isActive(ticket) && {
      label: t("snooze"),
      icon: "alarm-clock",
      key: "snooze",
      isButton: !isInChat,
      onSelect: snoozeTicket,
    },
    isActive(ticket) &&
      status !== "TICKET_STATUS_PENDING" && {
        label: t("waitForCustomer"),
        icon: "hourglass",
        key: "wait",
        onSelect: change("TICKET_STATUS_PENDING"),
      },
    { label: t("assign"), icon: "user-plus", key: "assign", onSelect: () => askForAssignee(ticket) },
    !mayPick && assignee !== me().name && { label: tickets("assignToMe"), icon: "user-check", onSelect: assignToMe },
    followAction(ticket),
    !problem &&
      !ticket.parentId && { label: t("merge"), icon: "merge", key: "merge", onSelect: () => askForMerge(ticket) },
    isActive(ticket) &&
      !ticket.internal &&
      !ticket.live && { label: tickets("changeCustomer"), icon: "users", onSelect: () => askForCustomer(ticket) },
    !ticket.internal && !ticket.spam && { label: tickets("markAsSpam"), icon: "shield-alert", onSelect: markAsSpam },
  ];
}

/** @param {Item} item @param {Run} run @returns {(Action | false)[]} */
function phoneActions(item, run) {
  const { ticket, work } = item;
  const { account = "", customer: address = "" } = work?.summary ?? ticket ?? {};
  const call = () => askForNumber(calleeOf(item), { account, address });
  const keepOpen =
    ticket && run(() => changeTicket(ticket, { status: "TICKET_STATUS_OPEN" }).then(() => toast(phone("keptOpen"))));
  return [
    canDial() &&
      !!address &&
      (!!work || !ticket?.live) &&
      !ticket?.internal && {
        label: phone("call"),
        icon: "phone",
        isButton: !work || isPhoneItem(item),
        onSelect: call,
      },
    !!keepOpen && !!callIn(work?.id) && { label: phone("keepOpen"), icon: "pin", isButton: true, onSelect: keepOpen },
  ];
}

/** @param {{item: Item, isChat: boolean, extraItems: (Action | false)[], onConsulted: () => void}} props */
export function Actions({ item, isChat, extraItems, onConsulted }) {
  const { ticket } = item;
  const work = isOpen(item.work) ? item.work : undefined;
  const [dialog, setDialog] = useState("");
  const action = useAction();
  /** @type {Run} */
  const run = (step) => () => action.run(() => step().catch(toastError));
  const mayResolve = !callIn(work?.id) && (!!work || (!!ticket && isActive(ticket)));
  const resolveNow = run(() => setStatus(item, "TICKET_STATUS_RESOLVED"));
  /** @type {(Action | false)[]} */
  const offered = [
    ...supervisorActions(item),
    ...(ticket && !isMerged(ticket) ? ticketActions(item, ticket, !!work && isChat, run) : []),
    ...(work ? conversationActions(work, isChat, run, setDialog) : []),
    ...phoneActions(item, run),
    ...extraItems,
    procedureAction(item),
    usePrinting(item),
    mayResolve && { label: t("resolve"), icon: "circle-check", key: "resolve", isButton: true, onSelect: resolveNow },
  ];
  const actions = /** @type {Action[]} */ (useActions(offered));
  const more = actions.filter(({ isButton }) => !isButton);
  /** @param {Action} shown */
  const button = ({ label, icon: name, key, onSelect }) => html`<button key=${key ?? label} type="button"
    class="btn ${key === "pick" ? "primary" : key && key !== "resolve" ? "ghost" : ""}" title=${key ? `${label} (${keyNames(key)})` : label}
    aria-keyshortcuts=${key && ariaKeys(key)} aria-busy=${action.busy} onClick=${onSelect}>
    ${name && icon(name)}<span class="label">${label}</span>
  </button>`;
  const call =
    hasRole("ROLE_SUPERVISOR") && item.watched && isActiveCall(item.watched.conversation) && item.watched.conversation;
  const shared = work && { work, onConsulted, onClose: () => setDialog("") };
  return html`${call && html`<${MonitorButtons} conversation=${call} />`}
    ${actions.filter(({ isButton }) => isButton).map(button)}
    ${more.length > 0 && html`<${Menu} class="btn square ghost" label=${t("more")} items=${more}>${icon("ellipsis")}<//>`}
    ${shared && dialog === "transfer" && html`<${TransferDialog} ...${shared} />`}
    ${shared && dialog === "consult" && html`<${ConsultDialog} ...${shared} />`}`;
}
