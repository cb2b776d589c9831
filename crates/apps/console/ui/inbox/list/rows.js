// The rows of the list: tickets, the agent's own conversations, and invitations from colleagues.

import { chatWaits } from "../../app/changes.js";
import { me } from "../../app/session.js";
import { icon } from "../../components/icon.js";
import { Avatar, plain, stripFormatting } from "../../components/text/text.js";
import { connection } from "../../lib/api/connection.js";
import { dateTime, duration, stopwatch } from "../../lib/format.js";
import { queueName, withMentionNames } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { focusRequest } from "../agent/actions.js";
import { languageBadge } from "../agent/offer.js";
import { unreadCount } from "../agent/store.js";
import { customerName, excerpt, gist, shownStage, waitingSinceMs } from "../agent/work.js";
import { channelName, channelTile, isMailbox } from "../channels/channels.js";
import { invitationKey, isConsultation, needsAttention } from "../invitations.js";
import { t } from "../messages.js";
import { isOpenItem, itemPath } from "../paths.js";
import { draftFiles, saved } from "../thread/saved.js";
import {
  SlaBadge,
  customerOf,
  isMerged,
  isWorkable,
  label,
  marks,
  stateBadge,
  toneOf,
  urgentTarget,
} from "../ticket/labels.js";
import { t as tickets } from "../ticket/messages.js";
import { elapsed } from "../voice/labels.js";
import { t as phone } from "../voice/messages.js";
import { isPhoneItem, isPhoneLine } from "../voice/softphone.js";
import { callIn } from "../voice/store.js";
import { usesTouch } from "./pointer.js";

/** @typedef {import("../agent/work.js").Work} Work */
/** @typedef {import("./model.js").Row} Row */

/** How long a customer waits for a reply in a chat before their timer turns amber, and red. */
const WAIT_WARN_MS = 60_000;
const WAIT_BAD_MS = 120_000;
const STAGE_ICONS = /** @type {const} */ ({ wrapUp: "pencil", onHold: "pause", removed: "circle-x" });

/** @param {Int64} wallMs */
function age(wallMs) {
  const ms = connection.now() - Number(wallMs);
  return html`<time class="end muted xs">${ms < 60_000 ? t("now") : duration(ms, "narrow")}</time>`;
}

/** @param {Work} work */
function phoneBadge({ id, summary }) {
  const call = callIn(id);
  if (call)
    return html`<span class="badge ok num">${icon("phone-call")}<span class="sr">${phone("onCall")} </span>${elapsed(call)}</span>`;
  return summary.asynchronous && html`<span class="badge">${icon("phone-outgoing")}${phone("kind-callback")}</span>`;
}

/** @param {Work} work */
function workBadge(work) {
  const [stage, since] = [shownStage(work), waitingSinceMs(work)];
  if (stage !== "active") return html`<span class="badge">${icon(STAGE_ICONS[stage])}${t(stage)}</span>`;
  if (isPhoneLine(work.summary.account)) return phoneBadge(work);
  return waitBadge(since, work.warning === "WARNING_FIRST_REPLY");
}

/** Returns since when a customer waits, or 0. A ticket lags behind its live chat. @param {tickets.Ticket} ticket */
function ticketWaitMs({ live, assignee, conversationId, waitingSinceWallMs }) {
  const latest = live && assignee ? chatWaits.value[conversationId] : undefined;
  return Number(latest ?? waitingSinceWallMs);
}

/** Shows how long a chat has awaited a reply, or that it has one. @param {number | undefined} since */
function waitBadge(since, isLate = false) {
  if (!since) return html`<span class="badge">${icon("check")}${t("replied")}</span>`;
  const waitedMs = connection.now() - since;
  const tone = waitedMs >= WAIT_BAD_MS || isLate ? "bad" : waitedMs >= WAIT_WARN_MS ? "warn" : "";
  return html`<span class="badge num ${tone}" title=${t("waitingForReply")}>
    ${icon("timer")}<span class="sr">${t("waitingForReply")} </span>${stopwatch(waitedMs)}
  </span>`;
}

/** @param {tickets.Ticket} ticket */
function ticketBadge(ticket) {
  if (ticket.undelivered) return html`<span class="badge bad">${icon("circle-alert")}${t("undelivered")}</span>`;
  if (ticket.withBot) return html`<span class="badge violet">${icon("bot")}${t("bot")}</span>`;
  if (ticket.status === "TICKET_STATUS_SNOOZED")
    return html`<span class="badge">${icon("alarm-clock")}${dateTime(ticket.snoozedUntilWallMs)}</span>`;
  const isChat = ticket.live && ticket.preview && !isPhoneLine(ticket.account);
  if (isChat && isWorkable(ticket)) return waitBadge(ticketWaitMs(ticket));
  const target = urgentTarget(ticket);
  return isWorkable(ticket) && Number(target?.dueWallMs) > 0
    ? html`<${SlaBadge} target=${target} />`
    : stateBadge(ticket.status);
}

/** Returns the draft or the latest message, or an empty string. @param {Row} row */
function preview({ id, ticket, work }) {
  if (work?.isTyping) return t("typing");
  const draft =
    !isOpenItem(id) &&
    (saved(id, "reply") || draftFiles(id, "reply")[0]?.name || withMentionNames(saved(id, "note") || ""));
  if (draft) return html`<span class="toned accent">${t("draft", { text: excerpt(stripFormatting(draft)) })}</span>`;
  const last = work?.items.findLast(({ message }) => message)?.message;
  const isOwn = last?.author?.kind === "KIND_AGENT" && last.author.name === me().agent;
  // In a conversation, a mail starts with its subject, which the row already shows.
  const isFromTicket =
    ticket && (!last || isMailbox(ticket.account) || (work?.summary.asynchronous && !ticket.awaitsReply));
  const text = isFromTicket ? ticket.preview : excerpt(gist(last));
  if (!text) return "";
  return isOwn && !(isFromTicket && ticket.awaitsReply) ? t("you", { text }) : plain(text);
}

/** @param {Row} row */
function unreadMark({ ticket, work }) {
  const count = work ? unreadCount(work) : 0;
  if (count > 0) return html`<span class="count">${count}<span class="sr"> ${t("unread")}</span></span>`;
  const isWaiting = !work && ticket && ticketWaitMs(ticket) > 0 && isWorkable(ticket);
  return isWaiting && html`<span class="dot accent" role="img" aria-label=${t("waitingForReply")} />`;
}

/** A chat is known by its latest message, and anything else by its subject. @param {Row} row */
function lines(row) {
  const { ticket, work } = row;
  const { account = "", queue = "", language = "" } = work?.summary ?? ticket ?? {};
  const isChat = work ? !isMailbox(account) : ticket?.live;
  const badge =
    work && (isChat || !ticket || shownStage(work) !== "active") ? workBadge(work) : ticket && ticketBadge(ticket);
  const assignee = !work && ticket?.assignee !== me().name && (ticket?.assigneeName || ticket?.assignee);
  const origin = [ticket?.channelName || channelName(account), queueName(queue)].filter(Boolean).join(" · ");
  const isPhone = isPhoneItem(row);
  const hasSubject = ticket && (!isChat || isPhone);
  const latest = isPhone && work && ticket ? origin : preview(row);
  return html`<p class="row">
      <span class="clip grow">${hasSubject ? plain(ticket.subject) : latest}</span>${ticket && marks(ticket)}
      ${assignee && html`<span title=${assignee}><${Avatar} name=${assignee} size="s" /><span class="sr">${plain(assignee)}</span></span>`}
    </p>
    <p class="row">
      ${isChat && languageBadge(language)}
      <span class="clip grow muted sm">${hasSubject ? html`${ticket.ticketId}${latest && " · "}${latest}` : origin}</span>
      ${ticket?.undelivered && isChat ? ticketBadge(ticket) : badge}
    </p>`;
}

/** @param {Row} row @param {boolean} isSelected @param {(ticket: tickets.Ticket) => void} onToggle */
export function itemRow(row, isSelected, onToggle) {
  const { id, ticket, work, isGone } = row;
  const account = work?.summary.account ?? ticket?.account ?? "";
  const known = work?.summary.customerDisplayName || (ticket && customerOf(ticket));
  const name = known || (work ? customerName(work.summary) : tickets("problem"));
  const wallMs =
    work?.items.findLast(({ message }) => message)?.wallMs ?? ticket?.updatedWallMs ?? work?.summary.openedWallMs;
  const unread = unreadMark(row);
  const priority = ticket && toneOf(ticket.priority) !== "neutral" && ticket.priority;
  // A click in a chat that the agent owns leads to writing. Any other ticket is read first.
  function onClick() {
    if (work && !usesTouch()) focusRequest.value = { id };
  }
  return html`<div key=${id} class="list-row ${isGone ? "gone" : ""} ${unread ? "unread" : ""}">
    ${
      ticket &&
      !isMerged(ticket) &&
      html`<label class="checkbox"><input type="checkbox" aria-label=${tickets("selectTicket", { id: ticket.ticketId })}
        checked=${isSelected} onChange=${() => onToggle(ticket)} /></label>`
    }
    <a class="item" href=${itemPath(id)} aria-current=${isOpenItem(id) || (ticket && isOpenItem(ticket.ticketId)) ? "true" : undefined} onClick=${onClick}>
      ${work || ticket?.channel !== "TICKET_CHANNEL_UNSPECIFIED" ? channelTile(account) : html`<span class="tile neutral">${icon("ticket")}</span>`}
      <div>
        <p class="row">
          <b class="clip">${plain(name)}</b>${unread}
          ${priority && html`<span class="row toned ${toneOf(priority)}" title=${label(priority)}>${icon("chevrons-up", "s")}<span class="sr">${label(priority)}</span></span>`}
          ${age(wallMs ?? "0")}
        </p>
        ${lines(row)}
      </div>
    </a>
  </div>`;
}

/** @param {desk.InboxItem} item */
export function invitationRow(item) {
  const from = item.fromDisplayName || item.fromUser;
  const isMention = !isConsultation(item);
  return html`<a key=${invitationKey(item)} class="item" href=${itemPath(item.conversationId)}
    aria-current=${isOpenItem(item.conversationId) ? "true" : undefined}>
    <${Avatar} name=${from} size="s" />
    <div>
      <p class="row"><b class="clip">${plain(from)}</b>${age(item.wallMs)}</p>
      <p class="row">
        <span class="clip grow ${needsAttention(item) ? "medium" : "muted"}">${plain(withMentionNames(item.text))}</span>
        ${isMention && !item.read && html`<span class="dot accent" /><span class="sr">${t("unread")}</span>`}
      </p>
      <p class="row">
        <span class="muted xs grow clip">${plain(customerName(item))}</span>
        <span class="badge ${isMention ? "" : "violet"}">
          ${icon(isMention ? "at-sign" : "users")}${t(isMention ? "mention" : "consultation")}
        </span>
      </p>
    </div>
  </a>`;
}
