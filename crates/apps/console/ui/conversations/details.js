// The panel beside a conversation: who the customer is, and how the conversation was routed.

import { icon } from "../components/icon.js";
import { Tabs } from "../components/menu.js";
import { Avatar, MessageText, plain } from "../components/text.js";
import { FoldedText } from "../components/transcript.js";
import { connection } from "../lib/connection.js";
import { dateTime, time } from "../lib/format.js";
import { useQuery, useTick } from "../lib/hooks.js";
import { stripBidiControls } from "../lib/i18n.js";
import { html, signal } from "../lib/preact.js";
import { Annotations } from "./annotations.js";
import { EarlierConversations } from "./earlier.js";
import { t } from "./messages.js";
import { Routing } from "./routing.js";
import { Section, sectionBody } from "./section.js";
import { Score, customerName, hasEnded, isAnonymous, languageName } from "./summary.js";

/** The widget stores the visitor's details after it opens the conversation, so the first read can miss them. */
const VISITOR_POLL_MS = 10_000;
/** A value without spaces, such as an email address or a URL, that does not fit beside its label. */
const LONG_WORD = /^[!-~]{22,}$/;

/** The selected tab, which stays the same from one conversation to the next. */
const tab = signal("customer");

/** Returns the time in a visitor's zone, or nothing if the zone is unknown. @param {string} timeZone */
function localTime(timeZone) {
  try {
    const place = timeZone.slice(timeZone.lastIndexOf("/") + 1).replaceAll("_", " ");
    return timeZone && t("timeIn", { time: time(connection.now(), { timeZone }), place });
  } catch {
    return "";
  }
}

/**
 * One row of a list of facts, or nothing if `text` is empty. A long address gets a line of its own instead of breaking.
 * @param {string} label @param {string | false} text @param {import("../lib/preact.js").Children} [markup] Shown in place of `text`.
 */
function fact(label, text, markup) {
  if (!text) return null;
  const attributes = LONG_WORD.test(text) ? { class: "own-line", title: text } : {};
  return html`<dt>${stripBidiControls(label)}</dt><dd ...${attributes}>${markup ?? plain(text)}</dd>`;
}

/** @param {{conversation: api.ConversationSummary}} props */
function Identity({ conversation }) {
  const [name, isVerified] = [customerName(conversation), !isAnonymous(conversation)];
  return html`<div class="part">
    <div class="row wide">
      <${Avatar} name=${name} size="l" />
      <div class="grow">
        <h2 class="name">${plain(name)}</h2>
        <p class="row tight muted sm">
          <span class="row ${isVerified ? "toned ok" : ""}">${icon(isVerified ? "badge-check" : "user", "s")}</span>
          ${t(isVerified ? "verified" : "anonymous")}
        </p>
      </div>
    </div>
    <dl class="facts">
      ${fact(t("customerId"), isVerified && conversation.customer)}
      ${conversation.attributes.map(({ name, value }) => fact(name, value))}
      ${fact(t("language"), conversation.language && languageName(conversation.language))}
      ${fact(t("topics"), conversation.topics.join(", "))}
      ${fact(t("account"), conversation.account)}
      ${fact(t("opened"), dateTime(conversation.openedWallMs, { timeZoneName: "short" }))}
      ${fact(t("conversationId"), conversation.conversationId)}
    </dl>
  </div>`;
}

/** What the widget reported, or nothing for a conversation from another channel. @param {{conversation: api.ConversationSummary}} props */
function Visitor({ conversation }) {
  const { conversationId } = conversation;
  const load = (/** @type {AbortSignal} */ signal) => connection.call("WidgetService/GetVisitorDetails", { conversationId }, { signal });
  const query = useQuery(load, [conversationId], hasEnded(conversation) ? 0 : VISITOR_POLL_MS);
  useTick(10_000);
  if (query.data ? !query.data.details : !query.error) return null;
  return html`<${Section} title=${t("fromWidget")} aside=${html`<span class="badge outline">${t("unverified")}</span>`}>
    ${sectionBody(query, ({ details }) => details && html`<dl class="facts">
      ${fact(t("email"), details.email)}
      ${fact(t("localTime"), localTime(details.timeZone))}
      ${fact(t("page"), details.pageUrl, html`<${MessageText} text=${details.pageUrl} />`)}
    </dl>`)}
  <//>`;
}

/** @param {{conversation: api.ConversationSummary}} props */
function Customer({ conversation }) {
  const { score, ratingComment, language } = conversation;
  return html`<${Identity} conversation=${conversation} />
    <${Visitor} conversation=${conversation} />
    ${score > 0 && html`<${Section} title=${t("rating")} aside=${html`<${Score} score=${score} />`}>
      ${ratingComment && html`<div class="soft"><${FoldedText} text=${ratingComment} lang=${language} characters=${200} lines=${4} /></div>`}
    <//>`}
    <${Annotations} conversation=${conversation} />
    <${EarlierConversations} conversation=${conversation} />`;
}

/** @param {{conversation: api.ConversationSummary}} props */
export function Details({ conversation }) {
  const tabs = [{ id: "customer", label: t("customer") }, { id: "routing", label: t("routing") }];
  const isRouting = tab.value === "routing";
  return html`<section class="details" aria-label=${t("details")}>
    <${Tabs} label=${t("details")} tabs=${tabs} selected=${tab.value} onSelect=${(/** @type {string} */ id) => (tab.value = id)} />
    <div key=${conversation.conversationId} class="scroll" role="tabpanel" tabindex="0" aria-label=${t(isRouting ? "routing" : "customer")}>
      <${isRouting ? Routing : Customer} conversation=${conversation} />
    </div>
  </section>`;
}
