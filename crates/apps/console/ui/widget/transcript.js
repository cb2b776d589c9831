// The messages and events of the conversation, followed by the messages that are still on their way.

import { MessageText } from "../components/text/text.js";
import { dateTime, time } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { isFromCustomer } from "./conversation.js";
import { t } from "./messages.js";
import { Face, authorName, botParts, companyText, extras, icon } from "./parts.js";

/** @typedef {keyof typeof RECEIPT_ICONS} Receipt */
/** @typedef {{text: string, attachments?: api.Attachment[], lang: string}} Content */

/** A longer text is folded, so that it does not push the rest of the conversation out of view. */
const FOLD_CHARACTERS = 1_000;
const FOLD_LINES = 20;
const RECEIPT_ICONS = /** @type {const} */ ({
  sending: "clock",
  notSent: "circle-alert",
  delivered: "check",
  read: "check-check",
});
/** @type {Partial<Record<api.ConversationChange_Kind, Parameters<typeof t>[0]>>} */
const EVENTS = {
  KIND_JOINED: "joinedAt",
  KIND_REQUEUED: "transferred",
  KIND_TRANSFERRED: "transferred",
  KIND_HELD: "held",
  KIND_RESUMED: "resumed",
  KIND_CLOSED: "endedAt",
  KIND_ABANDONED: "endedAt",
};

/** @param {{text: string, lang: string}} props */
function Foldable({ text, lang }) {
  const [isOpen, setOpen] = useState(false);
  const body = html`<${MessageText} text=${text} lang=${lang} />`;
  if (text.length <= FOLD_CHARACTERS && text.split("\n").length <= FOLD_LINES) return body;
  return html`<span class=${isOpen ? "" : "folded"}>${body}</span>
    <button type="button" class="unfold" aria-expanded=${isOpen} onClick=${() => setOpen(!isOpen)}>
      ${t(isOpen ? "showLess" : "showAll")}
    </button>`;
}

/** @param {Content} props */
function Body({ text, attachments = [], lang }) {
  const more = extras.value;
  return html`${text && html`<${Foldable} text=${text} lang=${lang} />`}
    ${attachments.map((attachment) => (more ? html`<${more.SentFile} attachment=${attachment} />` : html`<${MessageText} text=${attachment.name} />`))}`;
}

/** @param {Content & {receipt?: Receipt}} props */
export function Outgoing({ receipt, ...content }) {
  return html`<div class="msg out">
    <p class="bubble"><span class="sr">${t("you")} </span><${Body} ...${content} /></p>
    ${receipt && html`<p class="receipt row tight xs ${receipt}">${icon(RECEIPT_ICONS[receipt], "xs")}${t(receipt)}</p>`}
  </div>`;
}

/** @param {Content & {author?: api.CustomerAuthor, continues?: boolean}} props */
export function Incoming({ author, continues, ...content }) {
  return html`<div class="msg ${continues ? "continues" : ""}">
    <p class=${continues ? "sr" : "author xs muted clip"} dir="auto">${authorName(author)}</p>
    <${Face} author=${author} />
    <p class="bubble"><${Body} ...${content} /></p>
  </div>`;
}

/** @param {{item: api.CustomerTranscriptItem}} props */
function Change({ item: { change, wallMs } }) {
  const key = change && EVENTS[change.kind];
  if (!key) return null;
  const reason = key === "endedAt" && extras.value?.endText(change, time(wallMs));
  return html`<p class="event wrap">${reason || t(key, { name: authorName(change.by), time: time(wallMs) })}</p>`;
}

/** @param {{session: import("./session.js").Session}} props */
export function Transcript({ session }) {
  const { conversation, outbox } = session;
  const { earlier = [], later = [] } = extras.value?.historyParts.value?.ticketRows(session) ?? {};
  const [items, pending] = [conversation.items.value, outbox.entries.value];
  const lang = conversation.summary.value?.language ?? "";
  const lastOwn = pending.some((entry) => entry.isStored) ? undefined : items.findLast(isFromCustomer);
  // A message keeps its key when it moves from the outbox to the transcript, so screen readers announce it once.
  const rows = items.map((item, at) => {
    const { message, change, sequence } = item;
    if (change?.kind === "KIND_NOTICE") return html`<${Incoming} key=${at} text=${change.text} lang=${lang} />`;
    if (!message) return html`<${Change} key=${at} item=${item} />`;
    const content = { text: message.text, attachments: message.attachments, lang };
    if (isFromCustomer(item)) {
      const receipt =
        item !== lastOwn ? undefined : Number(sequence) <= conversation.readByAgent.value ? "read" : "delivered";
      return html`<${Outgoing} key=${message.requestId} ...${content} receipt=${receipt} />`;
    }
    if (message.author?.kind === "KIND_BOT")
      content.text = botParts.value?.withoutChoices(message.text) ?? message.text;
    const continues = JSON.stringify(items[at - 1]?.message?.author) === JSON.stringify(message.author);
    return html`<${Incoming} key=${at} ...${content} author=${message.author} continues=${continues} />`;
  });
  rows.unshift(...earlier);
  rows.push(...later);
  for (const { requestId, text, attachments, isStored } of pending) {
    const receipt = isStored ? "delivered" : outbox.hasFailed.value ? "notSent" : "sending";
    rows.push(
      html`<${Outgoing} key=${requestId} text=${text} attachments=${attachments} lang=${lang} receipt=${receipt} />`,
    );
  }
  const isStart = earlier.length === 0 && (items.length > 0 || !conversation.ticketId.value || pending.length > 0);
  return html`${
    isStart &&
    html`<p class="event">${dateTime(items[0]?.wallMs ?? Date.now())}</p>
      <${Incoming} text=${companyText("greeting") || t("greeting")} lang=${document.documentElement.lang} />`
  }
    <div class="log" role="log" aria-label=${t("messages")}>${rows}</div>`;
}
