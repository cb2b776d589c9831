// The rows of the sidebar: the agent's conversations, and their mentions and consultations.

import { me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Empty, ErrorBanner, Loading, PartialBanner } from "../components/states.js";
import { Avatar, plain } from "../components/text.js";
import { connection } from "../lib/connection.js";
import { duration, stopwatch } from "../lib/format.js";
import { useTick } from "../lib/hooks.js";
import { html, useRef } from "../lib/preact.js";
import { focusRequest } from "./actions.js";
import { openId } from "./alerts.js";
import { channelMark, channelName } from "./channels.js";
import { inbox, inboxProblem, itemKey, needsAttention } from "./inbox.js";
import { t } from "./messages.js";
import { languageBadge } from "./offer.js";
import { draftFiles, saved } from "./saved.js";
import { sessionError } from "./session.js";
import { conversations, findWork, missingCells, unreadCount } from "./store.js";
import { STAGES, byRisk, customerName, excerpt, gist, shownStage, waitingSinceMs } from "./work.js";

/** @typedef {import("./work.js").Work} Work */

/** How long a customer waits for a reply before their timer turns amber, and red. */
const WAIT_WARN_MS = 60_000;
const WAIT_BAD_MS = 120_000;
const STAGE_ICONS = /** @type {const} */ ({ wrapUp: "pencil", onHold: "pause", removed: "circle-x" });

/** Returns true while the agent points at the list or moves through it by keyboard. */
export function isListInUse() {
  const pointer = matchMedia("(hover: none)").matches ? "" : ", .desk .rows:hover";
  return !!document.querySelector(`.desk .rows :focus-visible${pointer}`);
}

/**
 * Keeps the rows that are shown in their order while the list is in use, and adds new ones at the end.
 * @template {{key: string}} Row @param {Row[]} rows
 */
function useSteady(rows) {
  const shown = useRef(rows);
  const has = (/** @type {Row[]} */ list, /** @type {Row} */ row) => list.some(({ key }) => key === row.key);
  const before = shown.current;
  shown.current = isListInUse()
    ? [...before.filter((row) => has(rows, row)), ...rows.filter((row) => !has(before, row))]
    : rows;
  return shown.current;
}

/** @param {Int64} wallMs */
function age(wallMs) {
  const ms = connection.now() - Number(wallMs);
  return html`<time class="end muted xs">${ms < 60_000 ? t("now") : duration(ms, "narrow")}</time>`;
}

/** @param {Work} work */
function stateBadge(work) {
  const [stage, since] = [shownStage(work), waitingSinceMs(work)];
  if (stage !== "active") return html`<span class="badge">${icon(STAGE_ICONS[stage])}${t(stage)}</span>`;
  if (since === undefined) return html`<span class="badge">${icon("check")}${t("replied")}</span>`;
  const waitedMs = connection.now() - since;
  const tone =
    waitedMs >= WAIT_BAD_MS || work.warning === "WARNING_FIRST_REPLY" ? "bad" : waitedMs >= WAIT_WARN_MS ? "warn" : "";
  return html`<span class="badge num ${tone}" title=${t("waitingForReply")}>
    ${icon("timer")}<span class="sr">${t("waitingForReply")} </span>${stopwatch(waitedMs)}
  </span>`;
}

/** @param {Work} work @param {api.Message | undefined} last */
function preview({ id, isTyping }, last) {
  if (isTyping) return t("typing");
  const draft = id !== openId() && (saved(id, "reply") || draftFiles(id)[0]?.name || saved(id, "note"));
  if (draft) return t("draft", { text: excerpt(draft) });
  const text = excerpt(gist(last));
  return last?.author?.kind === "KIND_AGENT" && last.author.name === me().agent ? t("you", { text }) : plain(text);
}

/** @param {Work} work */
function workRow(work) {
  const { id, summary } = work;
  const [name, unread, last] = [customerName(summary), unreadCount(work), work.items.findLast((item) => item.message)];
  return html`<a key=${id} class="item" href="/desk/${id}" aria-current=${id === openId() ? "true" : undefined}
    onClick=${() => (focusRequest.value = { id })}>
    <${Avatar} name=${name} size="m">${channelMark(summary.account)}<//>
    <div>
      <p class="row"><b class="clip">${plain(name)}</b>${age(last?.wallMs ?? summary.openedWallMs)}</p>
      <p class="row">
        <span class="clip grow ${unread ? "medium" : "muted"}">${preview(work, last?.message)}</span>
        ${unread > 0 && html`<span class="count">${unread}<span class="sr"> ${t("unread")}</span></span>`}
      </p>
      <p class="row">
        ${languageBadge(summary.language)}
        <span class="muted xs grow clip">${[channelName(summary.account), summary.queue].filter(Boolean).join(" · ")}</span>${stateBadge(work)}
      </p>
    </div>
  </a>`;
}

export function ConversationList() {
  useTick();
  const rows = useSteady(byRisk(conversations.value).map((work) => ({ key: work.id, stage: shownStage(work) })));
  const groups = STAGES.flatMap((stage) => {
    const members = rows.filter((row) => row.stage === stage).flatMap((row) => findWork(row.key) ?? []);
    const heading = html`<h2 key=${stage} class="group">
      <span>${t(stage)} · ${members.length}</span>
      ${stage === "active" && html`<span class="row tight">${t("byRisk")}${icon("arrow-down", "xs")}</span>`}
    </h2>`;
    return members.length > 0 ? [heading, ...members.map(workRow)] : [];
  });
  if (groups.length === 0 && !missingCells.value)
    return me().agent && !sessionError.value ? html`<${Loading} />` : null;
  return html`<${PartialBanner} cells=${(missingCells.value ?? []).map((cell) => `c${cell}`)} />
    ${groups.length > 0 ? html`<div class="rows">${groups}</div>` : html`<p class="none muted">${t("noConversations")}</p>`}`;
}

/** @param {desk.InboxItem} item */
function inboxRow(item) {
  const [from, isMention] = [item.fromDisplayName || item.fromUser, item.kind === "INBOX_KIND_MENTION"];
  return html`<a key=${itemKey(item)} class="item" href="/desk/${item.conversationId}"
    aria-current=${item.conversationId === openId() ? "true" : undefined}>
    <${Avatar} name=${from} size="m" />
    <div>
      <p class="row"><b class="clip">${plain(from)}</b>${age(item.wallMs)}</p>
      <p class="row">
        <span class="clip grow ${needsAttention(item) ? "medium" : "muted"}">${plain(item.text)}</span>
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

export function InboxList() {
  useTick();
  const rows = useSteady(inbox.value.map((item) => ({ key: itemKey(item) })));
  const items = rows.flatMap(({ key }) => inbox.value.find((item) => itemKey(item) === key) ?? []);
  return html`<${ErrorBanner} error=${inboxProblem.value.error} /><${PartialBanner} cells=${inboxProblem.value.cells} />
    ${
      items.length > 0
        ? html`<div class="rows">${items.map(inboxRow)}</div>`
        : html`<${Empty} icon="at-sign" tone="neutral" title=${t("noMentions")} text=${t("noMentionsText")} />`
    }`;
}
