// The timeline: a ticket's messages, mails, notes and history, followed by the live stream and what is being sent.

import { me } from "../../app/session.js";
import { useTranslation } from "../../assist/translation.js";
import { statusOf } from "../../components/delivery.js";
import { icon } from "../../components/icon.js";
import { ErrorBanner } from "../../components/states.js";
import { plain } from "../../components/text.js";
import { EventRow, MessageRow, NoteRow, nameOf, timestamp } from "../../components/transcript-rows.js";
import { Log } from "../../components/transcript.js";
import { html, useState } from "../../lib/preact.js";
import { agent } from "../agent/store.js";
import { customerName, excerpt, isOpen } from "../agent/work.js";
import { unsentIn } from "../composer/outbox.js";
import { t } from "../messages.js";
import { saved } from "../saved.js";
import { askForSplit } from "../ticket/dialogs.js";
import { customerOf } from "../ticket/labels.js";
import { t as tickets } from "../ticket/messages.js";
import { callCard, useCalls } from "../voice/cards.js";
import { withCalls } from "../voice/model.js";
import { isPhoneItem } from "../voice/softphone.js";
import { HistoryEntry, actorName } from "./history.js";
import { MailCard } from "./mail.js";
import { ReplyActions } from "./reply-actions.js";
import { foldChats, isRoutineMail, messageKey, openMails, widgetState } from "./rows.js";

/** @typedef {import("./rows.js").Row} Row */
/** @typedef {import("./rows.js").Message} Message */
/** @typedef {import("../composer/outbox.js").Entry} Unsent */
/** @typedef {{item: import("../ticket/page.js").Item, rows: Row[], isExternal: boolean, hasLeft: boolean, canReply: boolean}} Props */
/**
 * What the rows share. `answered` has the rows that a message from the customer follows.
 * @typedef {Props & {lang: string, reader: import("./rows.js").Reader, answered: Set<Row>, mails: Set<string>,
 *   readings: Readings, entryReadings: Readings}} Context
 * @typedef {Map<Int64, import("../../components/transcript-rows.js").Reading>} Readings
 */

/** @type {api.TranscriptItem[]} */
const NO_ITEMS = [];

/** @param {Row} row @param {Context} context */
function authorName({ entry, message }, { item: { ticket } }) {
  return entry ? actorName(entry, ticket && customerOf(ticket)) : nameOf(message?.author);
}

/** @param {Row} row @param {Context} context */
function readingOf({ entry, message }, { item, readings, entryReadings }) {
  return message && message.conversationId === item.work?.id
    ? readings.get(/** @type {Int64} */ (String(message.conversationSequence)))
    : entryReadings.get(/** @type {Int64} */ (String(entry?.sequence)));
}

/** @param {Row} row @param {Context} context @returns {ReturnType<typeof statusOf>} */
function deliveryOf(row, { item, isExternal, reader, answered }) {
  const { entry, message } = row;
  const reported = statusOf(entry?.delivery);
  if (reported.state || message?.kind === "KIND_CUSTOMER" || entry?.copiedFrom || item.ticket?.problem) return reported;
  // Only entries go to a provider, so a reply that is not one yet has not left.
  if (isExternal) return entry ? {} : { state: "pending" };
  return message?.kind === "KIND_SYSTEM" ? {} : { state: widgetState(row, reader, answered.has(row)) };
}

/** Says how a message refers to an earlier one. @param {tickets.TicketEntry} entry @param {Context} context */
function relationNote({ relation, text }, { rows }) {
  if (!relation || relation.kind === "RELATION_KIND_UNSPECIFIED") return undefined;
  const earlier = rows.find(({ entry }) => entry?.sequence === relation.sequence)?.message?.text ?? relation.excerpt;
  const caption = relation.kind === "RELATION_KIND_REACTION" && !text ? t("reactionRemoved") : t(relation.kind);
  return html`<blockquote class="relation sm"><b>${caption}</b> ${plain(excerpt(earlier, 160))}</blockquote>`;
}

/** @param {Row} row @param {Message} message @param {Context} context */
function messageRow(row, message, context) {
  const { key, wallMs, entry } = row;
  const { item, lang, canReply } = context;
  const { ticket } = item;
  const { kind, text, files, conversationId, retraction, reaction } = message;
  const source = entry ? { ticketId: ticket?.ticketId, sequence: entry.sequence } : { conversationId };
  const shared = { name: authorName(row, context), kind, text, lang, wallMs, files, ...source };
  if (message.isNote) return html`<${NoteRow} key=${key} ...${shared} />`;
  const delivery = deliveryOf(row, context);
  const split =
    ticket &&
    canReply &&
    kind === "KIND_CUSTOMER" &&
    html`<button type="button" class="btn small square ghost split" aria-label=${tickets("split")} title=${tickets("split")}
      onClick=${() => askForSplit(ticket.ticketId, entry ?? message)}>${icon("split")}</button>`;
  const after = [
    retraction && html`<p class="xs medium">${t(`retraction-${retraction}`)}</p>`,
    reaction &&
      html`<p class="reaction" role="img" aria-label=${t("reactedWith", { emoji: reaction })}>${excerpt(reaction, 16)}</p>`,
    ticket &&
      entry &&
      (delivery.state === "held" || delivery.state === "failed") &&
      html`<${ReplyActions} ticket=${ticket} entry=${entry} canReply=${canReply} />`,
  ].filter(Boolean);
  return html`<${MessageRow} key=${key} ...${shared} ...${delivery} reading=${readingOf(row, context)} isRetracted=${!!retraction}
    before=${entry && relationNote(entry, context)} beside=${split} children=${after.length > 0 ? after : undefined} />`;
}

/** @param {Row} row @param {Context} context */
function renderRow(row, context) {
  const { key, wallMs, entry, message, change } = row;
  const { item, rows, mails, canReply } = context;
  const { ticket } = item;
  if (change) return html`<${EventRow} key=${key} change=${change} wallMs=${wallMs} isCall=${isPhoneItem(item)} />`;
  if (!message) {
    const entries = item.page?.entries ?? [];
    return ticket && entry && html`<${HistoryEntry} key=${key} ticket=${ticket} entry=${entry} entries=${entries} />`;
  }
  if (!ticket || !entry?.mail) return messageRow(row, message, context);
  const newest = rows.findLast((other) => other.message && !isRoutineMail(other));
  const isNewest = message.kind === "KIND_CUSTOMER" && row === newest;
  return html`<${MailCard} key=${key} ticket=${ticket} entry=${entry} mail=${entry.mail} startsOpen=${mails.has(key)} isNewest=${isNewest}
    canReply=${canReply} reading=${readingOf(row, context)} />`;
}

/** @param {{chat: Row[], context: Context}} props */
function FoldedChat({ chat, context }) {
  const [isShown, setShown] = useState(false);
  const messages = chat.filter(({ message }) => message && !message.isNote);
  const staff = messages.findLast(({ message }) => message?.kind === "KIND_AGENT");
  const last = messages.at(-1);
  return html`<button type="button" class="fold" aria-expanded=${isShown} onClick=${() => setShown(!isShown)}>
      <span class="tile accent">${icon("message-square")}</span>
      <b>${staff ? t("chatWith", { name: authorName(staff, context) }) : t("earlierChat")}</b>
      <span class="clip grow muted"> ${t("messageCount", { count: messages.length })} · <q>${plain(excerpt(last?.message?.text ?? ""))}</q></span>
      <span class="muted sm">${last && timestamp(last.wallMs)}</span>${icon(isShown ? "chevron-up" : "chevron-down", "s")}
    </button>
    ${isShown && chat.map((row) => renderRow(row, context))}`;
}

/** The key is the stored message's, so that a screen reader announces a reply once. @param {Unsent} unsent @param {string} lang */
function unsentRow({ id, requestId, mode, text, files, request }, lang) {
  const name = agent.value?.displayName || me().displayName || me().name;
  const shared = { name, text, lang, files, conversationId: request ? undefined : id };
  return mode === "note"
    ? html`<${NoteRow} key=${messageKey(requestId)} ...${shared} />`
    : html`<${MessageRow} key=${messageKey(requestId)} ...${shared} state="sending" />`;
}

/** @param {Row | import("./rows.js").Fold} row */
const startMs = (row) => Number(("chat" in row ? row.chat[0] : row)?.wallMs);

/** Use one instance for each of the agent's conversations. @param {Props & {onShowEarlier: () => void}} props */
export function Timeline({ onShowEarlier, ...props }) {
  const { item, rows, hasLeft } = props;
  const { page, ticket, work } = item;
  const state = { isOpen: isOpen(work), canReply: props.canReply };
  const { readings, entryReadings, bar } = useTranslation(work?.id ?? "", work?.items ?? NO_ITEMS, state, page);
  const conversationId = work?.id ?? ticket?.conversationId ?? "";
  const conversationSequence = work ? saved(work.id, "customerRead") : 0;
  const lastQuestion = rows.findLastIndex(({ message }) => message?.kind === "KIND_CUSTOMER");
  /** @type {Context} */
  const context = {
    ...props,
    readings,
    entryReadings,
    lang: work?.summary.language ?? ticket?.language ?? "",
    reader: { hasLeft, conversationId, conversationSequence, sequence: ticket?.customerReadSequence ?? 0 },
    answered: new Set(rows.slice(0, Math.max(0, lastQuestion))),
    mails: openMails(rows),
  };
  const stored = new Set(rows.map(({ key }) => key));
  const unsent = [...unsentIn(work?.id ?? ""), ...unsentIn(ticket?.ticketId ?? "")].filter(
    ({ requestId, sequence = Infinity }) =>
      !stored.has(messageKey(requestId)) && sequence > (ticket?.lastSequence ?? 0),
  );
  /** @param {Row | import("./rows.js").Fold | import("../voice/model.js").Stretch | Unsent} entry */
  function render(entry) {
    if ("requestId" in entry) return unsentRow(entry, context.lang);
    if ("steps" in entry) return callCard(entry);
    return "chat" in entry
      ? html`<${FoldedChat} key=${entry.key} chat=${entry.chat} context=${context} />`
      : renderRow(entry, context);
  }
  const calls = useCalls(isPhoneItem(item) ? [...(ticket?.conversationIds ?? []), conversationId] : [], rows.length);
  const shown = withCalls(foldChats(rows, conversationId), calls.calls, startMs);
  const earlier =
    page?.hasEarlierEntries &&
    html`<button type="button" class="btn small earlier" onClick=${onShowEarlier}>${tickets("showEarlier")}</button>`;
  return html`<${Log} label=${tickets("timeline")} entries=${[...shown, ...unsent]} render=${render}
      first=${html`<${ErrorBanner} error=${calls.calls.length === 0 ? calls.error : undefined} />${earlier}`}
      ownId=${unsent.at(-1)?.requestId} typing=${work?.isTyping ? excerpt(customerName(work.summary)) : undefined} />
    ${bar}`;
}
