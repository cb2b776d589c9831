// The panel beside a conversation: who the customer is, and how the conversation was routed.

import { icon } from "../components/icon.js";
import { Tabs } from "../components/menu.js";
import { t as common } from "../components/messages.js";
import { copyId } from "../components/naming.js";
import { Avatar, MessageText, plain } from "../components/text.js";
import { CrmRecords } from "../customers/crm.js";
import { EarlierConversations } from "../customers/history.js";
import { Identities } from "../customers/identities.js";
import { t as customers } from "../customers/messages.js";
import { Labels, addressText, customFacts, profilePath } from "../customers/summary.js";
import { dateTime } from "../lib/format.js";
import { useTick } from "../lib/hooks.js";
import { accountName, readable } from "../lib/names.js";
import { html, signal, useEffect } from "../lib/preact.js";
import { RegionCard } from "../regions/card.js";
import { isWebOrApp } from "../inbox/channels.js";
import { useRead } from "../inbox/reads.js";
import { unverifiedBadge } from "../inbox/voice/labels.js";
import { isPhoneLine } from "../inbox/voice/softphone.js";
import { CustomerTickets } from "../inbox/ticket/customer.js";
import { Annotations } from "./annotations.js";
import { fact, localTime } from "./facts.js";
import { t } from "./messages.js";
import { Rating } from "./outcome.js";
import { formFacts } from "./pre-chat.js";
import { Routing } from "./routing.js";
import { Section, sectionBody } from "./section.js";
import { customerName, hasEnded, isAnonymous, languageName } from "./summary.js";

/** The widget stores the visitor's details after it opens the conversation, so the first read can miss them. */
const VISITOR_DELAY_MS = 3_000;
/** How often a monitored conversation's profile is read. Colleagues and integrations can change it. */
const PROFILE_POLL_MS = 15_000;

/** The selected tab, which stays the same from one conversation to the next. */
export const selectedTab = signal("customer");

/**
 * Says whether the company's backend has signed a visitor in. Other channels get no such claim, because a sender's
 * address or number can be forged, and anyone can register with a messenger under any name.
 * @param {api.ConversationSummary} conversation
 */
function identification(conversation) {
  if (isPhoneLine(conversation.account)) return unverifiedBadge();
  const isIdentified = !isAnonymous(conversation);
  if (isIdentified && !isWebOrApp(conversation.account)) return null;
  return html`<p class="row tight muted sm">
    <span class="row ${isIdentified ? "toned ok" : ""}">${icon(isIdentified ? "badge-check" : "user", "s")}</span>
    ${t(isIdentified ? "identified" : "anonymous")}
  </p>`;
}

/** @param {{conversation: api.ConversationSummary, profile?: customers.Customer}} props */
function Identity({ conversation, profile }) {
  const details = profile?.details;
  const name = conversation.customerDisplayName || details?.name || customerName(conversation);
  const labels = { level: [details?.level], tag: details?.tags };
  const isLabel = (/** @type {api.CustomerAttribute} */ { name, value }) =>
    (name === "level" || name === "tag") && labels[name]?.includes(value);
  useTick(10_000);
  return html`<div class="part">
    <div class="row wide">
      <${Avatar} name=${name} size="l" />
      <div class="grow">
        <h2 class="name">${plain(name)}</h2>
        ${identification(conversation)}
      </div>
      ${
        profile &&
        html`<a class="btn small square ghost" href=${profilePath(profile.customerId)} aria-label=${customers("openProfile")}
          title=${customers("openProfile")}>${icon("contact")}</a>`
      }
    </div>
    <${Labels} details=${details} />
    <dl class="facts">
      ${fact(customers("profileName"), details?.name !== name && (details?.name ?? ""))}
      ${fact(t("customerId"), !isAnonymous(conversation) && !profile && addressText({ address: conversation.customer }))}
      ${fact(customers("externalId"), details?.externalId ?? "")}
      ${fact(t("localTime"), localTime(details?.timeZone ?? ""))}
      ${customFacts(details)}
      ${conversation.attributes.filter((attribute) => !isLabel(attribute)).map(({ name, value }) => fact(readable(name), value))}
      ${fact(t("language"), conversation.language && languageName(conversation.language))}
      ${fact(t("topics"), conversation.topics.join(", "))}
      ${fact(t("account"), accountName(conversation.account))}
      ${fact(t("opened"), dateTime(conversation.openedWallMs, { timeZoneName: "short" }))}
    </dl>
    <p><button type="button" class="btn small ghost" onClick=${() => copyId(conversation.conversationId)}>${icon("copy")}${common("copyId")}</button></p>
  </div>`;
}

/** What the widget reported, or nothing for a conversation from another channel. @param {{conversation: api.ConversationSummary}} props */
function Visitor({ conversation }) {
  const { conversationId } = conversation;
  const query = useRead("WidgetService/GetVisitorDetails", { conversationId });
  const mayFollow = !!query.data && !query.data.details && Number(conversation.ageMs) < VISITOR_DELAY_MS;
  useEffect(() => {
    const timer = mayFollow ? setTimeout(query.reload, VISITOR_DELAY_MS) : undefined;
    return () => clearTimeout(timer);
  }, [mayFollow]);
  useTick(10_000);
  if (query.data ? !query.data.details : !query.error) return null;
  return html`<${Section} title=${t("fromWidget")} aside=${html`<span class="badge outline">${t("unverified")}</span>`}>
    ${sectionBody(
      query,
      ({ details }) =>
        details &&
        html`<dl class="facts">
          ${fact(t("email"), details.email)}
          ${fact(t("localTime"), localTime(details.timeZone))}
          ${fact(t("page"), details.pageUrl, html`<${MessageText} text=${details.pageUrl} />`)}
          ${formFacts(details.form)}
        </dl>`,
    )}
  <//>`;
}

/**
 * `ticketId` is the ticket around it, which has the tags and is not listed again. A conversation that `isMonitored` is read again from time to time.
 * @param {{conversation: api.ConversationSummary, ticketId?: string, isMonitored?: boolean}} props
 */
export function Customer({ conversation, ticketId, isMonitored }) {
  const { conversationId } = conversation;
  const pollMs = isMonitored && !hasEnded(conversation) ? PROFILE_POLL_MS : 0;
  const query = useRead("CustomerService/GetCustomer", { conversationId }, pollMs);
  const profile = query.data?.customer;
  return html`<${Identity} conversation=${conversation} profile=${profile} />
    <${RegionCard} account=${conversation.account} />
    <${CustomerTickets} conversation=${conversation} exceptId=${ticketId} />
    <${Visitor} conversation=${conversation} />
    ${
      profile
        ? html`<${Identities} customer=${profile} conversations=${[conversation]} onChange=${query.reload} />`
        : html`<${Section} title=${customers("identities")}>${sectionBody(query, () => null)}<//>`
    }
    ${profile && query.data?.hasCrm !== false && html`<${CrmRecords} customer=${profile} limit=${2} />`}
    <${Rating} conversation=${conversation} />
    <${Annotations} conversation=${conversation} isMonitored=${isMonitored} omitsTags=${!!ticketId} />
    ${profile && html`<${EarlierConversations} customer=${profile} current=${conversation} isOnDemand=${!isMonitored} />`}`;
}

/** @typedef {{id: string, label: string, count?: number, view: import("../lib/preact.js").Children}} Tab */

/** @param {{tabs: [Tab, ...Tab[]]}} props */
export function DetailsTabs({ tabs }) {
  const current = tabs.find(({ id }) => id === selectedTab.value) ?? tabs[0];
  return html`<section class="details" aria-label=${t("details")}>
    <${Tabs} label=${t("details")} tabs=${tabs} selected=${current.id} onSelect=${(/** @type {string} */ id) => (selectedTab.value = id)} />
    <div class="scroll" role="tabpanel" tabindex="0" aria-label=${current.label}>${current.view}</div>
  </section>`;
}

/** @param {api.ConversationSummary} conversation @returns {Tab} */
export function routingTab(conversation) {
  return { id: "routing", label: t("routing"), view: html`<${Routing} conversation=${conversation} />` };
}

/** @param {{conversation: api.ConversationSummary}} props */
export function Details({ conversation }) {
  const view = html`<${Customer} conversation=${conversation} isMonitored />`;
  return html`<${DetailsTabs} key=${conversation.conversationId}
    tabs=${[{ id: "customer", label: t("customer"), view }, routingTab(conversation)]} />`;
}
