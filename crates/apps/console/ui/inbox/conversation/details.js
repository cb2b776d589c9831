// The panel beside a conversation: who the customer is, and how the conversation was routed.

import { onTopic } from "../../app/changes.js";
import { navigate } from "../../app/router.js";
import { Select } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { Tabs } from "../../components/menu.js";
import { t as common } from "../../components/messages.js";
import { copyId } from "../../components/forms/naming.js";
import { Avatar, MessageText, plain } from "../../components/text/text.js";
import { CrmRecords } from "../../customers/crm.js";
import { OtherContacts } from "../../customers/history.js";
import { Identities } from "../../customers/identities.js";
import { t as customers } from "../../customers/messages.js";
import { Labels, addressText, customFacts, profilePath } from "../../customers/summary.js";
import { dateTime } from "../../lib/format.js";
import { useTick } from "../../lib/hooks.js";
import { accountName, readable } from "../../lib/names.js";
import { html, signal, useEffect } from "../../lib/preact.js";
import { RegionCard } from "../../regions/card.js";
import { isWebOrApp } from "../channels/channels.js";
import { itemPath } from "../paths.js";
import { useRead, useReads } from "../thread/reads.js";
import { unverifiedBadge } from "../voice/labels.js";
import { isPhoneLine } from "../voice/softphone.js";
import { FoldedTickets } from "../ticket/customer.js";
import { Fold } from "../ticket/fold.js";
import { fact, localTime } from "./facts.js";
import { t } from "./messages.js";
import { formFacts } from "./pre-chat.js";
import { Routing } from "./routing.js";
import { sectionBody } from "./section.js";
import { customerName, isAnonymous, languageName } from "./summary.js";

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
  if (isIdentified && !isWebOrApp(conversation.account)) {
    const { customer, customerDisplayName } = conversation;
    return customerDisplayName && customer.includes("@") && html`<p class="wrap muted sm">${plain(customer)}</p>`;
  }
  return html`<p class="row tight muted sm">
    <span class="row ${isIdentified ? "toned ok" : ""}">${icon(isIdentified ? "badge-check" : "user", "s")}</span>
    ${t(isIdentified ? "identified" : "anonymous")}
  </p>`;
}

/** @typedef {import("../../lib/hooks.js").Query<customers.GetCustomerResponse>} ProfileQuery */
/** @typedef {import("../../lib/preact.js").Children} Children */

/**
 * Who the customer is. `children` appear below the name.
 * @param {{name: string, query: ProfileQuery, children?: Children}} props
 */
export function CustomerCard({ name, query, children }) {
  const profile = query.data?.customer;
  return html`<div class="part" role="group" aria-label=${t("customer")}>
    <div class="row wide">
      <${Avatar} name=${name} size="m" />
      <div class="grow"><h2 class="name">${plain(name)}</h2>${children}</div>
      ${
        profile &&
        html`<a class="btn small square ghost" href=${profilePath(profile.customerId)} aria-label=${customers("openProfile")}
          title=${customers("openProfile")}>${icon("contact")}</a>`
      }
    </div>
    <${Labels} details=${profile?.details} />
    ${query.error && query.error.reason !== "NOT_FOUND" && sectionBody(query, () => null)}
  </div>`;
}

/** @param {{conversation: api.ConversationSummary, query: ProfileQuery}} props */
export function ConversationCustomer({ conversation, query }) {
  const name = conversation.customerDisplayName || query.data?.customer?.details?.name || customerName(conversation);
  return html`<${CustomerCard} name=${name} query=${query}>${identification(conversation)}<//>`;
}

/** @param {{conversation: api.ConversationSummary, profile?: customers.Customer}} props */
function ConversationFacts({ conversation, profile }) {
  const details = profile?.details;
  const labels = { level: [details?.level], tag: details?.tags };
  const isLabel = (/** @type {api.CustomerAttribute} */ { name, value }) =>
    (name === "level" || name === "tag") && labels[name]?.includes(value);
  const shownName = conversation.customerDisplayName;
  return html`${fact(customers("profileName"), !!shownName && details?.name !== shownName && (details?.name ?? ""))}
    ${fact(t("customerId"), !isAnonymous(conversation) && !profile && addressText({ address: conversation.customer }))}
    ${conversation.attributes.filter((attribute) => !isLabel(attribute)).map(({ name, value }) => fact(readable(name), value))}
    ${fact(t("topics"), conversation.topics.join(", "))}
    ${fact(t("opened"), dateTime(conversation.openedWallMs, { timeZoneName: "short" }))}`;
}

/**
 * The folded sections about a customer. `origin` is their conversation or, without one, their ticket.
 * @param {{origin: {account: string, language: string}, query: ProfileQuery, conversation?: api.ConversationSummary,
 *   ticket?: tickets.Ticket, children?: Children}} props `children` are added to the profile.
 */
export function CustomerSections({ origin: { account, language }, query, conversation, ticket, children }) {
  const profile = query.data?.customer;
  const details = profile?.details;
  const copy = () => copyId(conversation?.conversationId ?? "");
  useTick(10_000);
  return html`<${Fold} id="profile" title=${customers("profile")} summary=${localTime(details?.timeZone ?? "") || (language && languageName(language))}>
      <div class="part">
        <dl class="facts">
          ${fact(t("email"), ticket?.replyEmail ?? "")}
          ${fact(customers("externalId"), details?.externalId ?? "")}
          ${fact(t("localTime"), localTime(details?.timeZone ?? ""))}
          ${customFacts(details)}
          ${fact(t("language"), language && languageName(language))}
          ${fact(t("account"), accountName(account))}
          ${conversation && html`<${ConversationFacts} conversation=${conversation} profile=${profile} />`}
        </dl>
        ${conversation && html`<p><button type="button" class="btn small ghost" onClick=${copy}>${icon("copy")}${common("copyId")}</button></p>`}
      </div>
      ${profile && html`<${Identities} customer=${profile} conversations=${conversation ? [conversation] : []} onChange=${query.reload} />`}
      <${RegionCard} account=${account} />
      ${children}
    <//>
    ${(conversation || profile) && html`<${FoldedTickets} conversation=${conversation} profile=${profile} exceptId=${ticket?.ticketId} />`}
    ${profile && query.data?.hasCrm !== false && html`<${Fold} id="orders" title=${customers("orders")}><${CrmRecords} customer=${profile} limit=${2} /><//>`}
    ${profile && html`<${Fold} id="earlier" title=${customers("history")}><${OtherContacts} customer=${profile} current=${conversation} /><//>`}`;
}

/** What the widget reported, or nothing for a conversation from another channel. @param {{conversation: api.ConversationSummary}} props */
export function Visitor({ conversation }) {
  const { conversationId } = conversation;
  const query = useRead("WidgetService/GetVisitorDetails", { conversationId });
  const { read } = useReads();
  useEffect(
    () => onTopic("INBOX_TOPIC_VISITOR", () => read("WidgetService/GetVisitorDetails", { conversationId })),
    [conversationId],
  );
  useTick(10_000);
  if (query.data ? !query.data.details : !query.error) return null;
  return html`<${Fold} id="visitor" title=${t("fromWidget")} summary=${query.data?.details?.email} isOpenByDefault><div class="part">
    <p><span class="badge outline">${t("unverified")}</span></p>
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
  </div><//>`;
}

/** @typedef {{id: string, label: string, count?: number, view: import("../../lib/preact.js").Children}} Tab */

/** @param {{tabs: [Tab, ...Tab[]]}} props */
export function DetailsTabs({ tabs }) {
  const current = tabs.find(({ id }) => id === selectedTab.value) ?? tabs[0];
  return html`<section class="details" aria-label=${t("details")}>
    <${Tabs} label=${t("details")} tabs=${tabs} selected=${current.id} onSelect=${(/** @type {string} */ id) => (selectedTab.value = id)} />
    <div class="scroll" role="tabpanel" tabindex="0" aria-label=${current.label}>${current.view}</div>
  </section>`;
}

/**
 * A customer who writes again is routed again. `contactIds` are the conversations among which a supervisor can choose.
 * @param {api.ConversationSummary} conversation @param {string[]} [contactIds] @returns {Tab}
 */
export function routingTab(conversation, contactIds = []) {
  const options = contactIds.map((id, at) => [id, t("countOf", { part: at + 1, whole: contactIds.length })]);
  const choice =
    contactIds.length > 1 &&
    html`<div class="part"><${Select} label=${t("contact")} value=${conversation.conversationId} options=${options}
      onChange=${(/** @type {string} */ id) => navigate(itemPath(id))} /></div>`;
  return { id: "routing", label: t("routing"), view: html`${choice}<${Routing} conversation=${conversation} />` };
}
