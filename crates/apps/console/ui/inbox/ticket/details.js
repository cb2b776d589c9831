// The last column: the ticket's values, its customer, helpful articles and the conversation's routing.

import { icon } from "../../components/icon.js";
import { Avatar, plain } from "../../components/text.js";
import { Customer, DetailsTabs, routingTab, selectedTab } from "../../conversations/details.js";
import { FirstForm } from "../../conversations/pre-chat.js";
import { fact, localTime } from "../../conversations/facts.js";
import { t as conversations } from "../../conversations/messages.js";
import { Section, sectionBody } from "../../conversations/section.js";
import { languageName } from "../../conversations/summary.js";
import { CrmRecords } from "../../customers/crm.js";
import { EarlierConversations } from "../../customers/history.js";
import { Identities } from "../../customers/identities.js";
import { t as customers } from "../../customers/messages.js";
import { Labels, addressText, customFacts, profilePath } from "../../customers/summary.js";
import { Articles, useSuggestedArticles } from "../../knowledge/inbox.js";
import { t as knowledge } from "../../knowledge/messages.js";
import { dateTime } from "../../lib/format.js";
import { accountName } from "../../lib/names.js";
import { html, useMemo } from "../../lib/preact.js";
import { RegionCard } from "../../regions/card.js";
import { hasEnded, isOpen } from "../agent/work.js";
import { Compensations, FollowUps, escalate, mayEscalate } from "./complaint.js";
import { isWebOrApp } from "../channels.js";
import { useRead } from "../reads.js";
import { unverifiedBadge } from "../voice/labels.js";
import { CustomerTickets } from "./customer.js";
import { SlaBadge, customerOf, isActive, label } from "./labels.js";
import { t } from "./messages.js";
import { CommonValues, Properties } from "./properties.js";
import { Conversations, Problem, Subtasks } from "./related.js";

/** @param {{ticket: tickets.Ticket}} props */
function Overview({ ticket }) {
  const { sla } = ticket;
  const escalation =
    isActive(ticket) &&
    mayEscalate(ticket) &&
    html`<button type="button" class="btn small" onClick=${() => escalate(ticket)}>${icon("trending-up")}${t("escalate")}</button>`;
  return html`<${Section} title=${t("overview")} aside=${escalation}><dl class="facts">
    ${fact(t("waitingSince"), ticket.awaitsReply && isActive(ticket) && !ticket.live && dateTime(ticket.waitingSinceWallMs))}
    ${fact(t("first_response"), sla?.firstResponse?.state ?? "", html`<${SlaBadge} target=${sla?.firstResponse} />`)}
    ${fact(t("next_response"), sla?.nextResponse?.state ?? "", html`<${SlaBadge} target=${sla?.nextResponse} />`)}
    ${fact(t("resolution"), sla?.resolution?.state ?? "", html`<${SlaBadge} target=${sla?.resolution} />`)}
    ${fact(t("slaPolicy"), sla?.policy ?? "")}
    ${fact(t("source"), label(ticket.source))}
    ${fact(t("created"), dateTime(ticket.createdWallMs, { timeZoneName: "short" }))}
    ${fact(t("reported"), Number(ticket.reportedWallMs) > 0 && dateTime(ticket.reportedWallMs))}
  </dl><//>`;
}

/** The customer of a ticket in which the user has no conversation. @param {{ticket: tickets.Ticket}} props */
function TicketCustomer({ ticket }) {
  const { ticketId, account, customer: address, language } = ticket;
  const query = useRead("CustomerService/GetCustomer", { identity: { account, address } });
  const profile = query.data?.customer;
  const name = ticket.customerName || profile?.details?.name || customerOf(ticket);
  return html`<div class="part" role="group" aria-label=${t("customer")}>
      <div class="row wide">
        <${Avatar} name=${name} size="m" />
        <h2 class="name">${profile ? html`<a class="link" href=${profilePath(profile.customerId)}>${plain(name)}</a>` : plain(name)}</h2>
      </div>
      ${ticket.channel === "TICKET_CHANNEL_PHONE" && unverifiedBadge()}
      <${Labels} details=${profile?.details} />
      <dl class="facts">
        ${fact(t("address"), addressText({ address }) === address && address)}
        ${fact(conversations("email"), ticket.replyEmail)}
        ${fact(customers("externalId"), profile?.details?.externalId ?? "")}
        ${fact(conversations("localTime"), localTime(profile?.details?.timeZone ?? ""))}
        ${customFacts(profile?.details)}
        ${fact(conversations("language"), language && languageName(language))}
        ${fact(t("account"), accountName(account))}
      </dl>
      ${query.error && query.error.reason !== "NOT_FOUND" && sectionBody(query, () => null)}
    </div>
    <${RegionCard} account=${account} />
    ${
      profile &&
      html`<${CustomerTickets} profile=${profile} exceptId=${ticketId} />
        <${Identities} customer=${profile} conversations=${[]} onChange=${query.reload} />
        ${query.data?.hasCrm !== false && html`<${CrmRecords} customer=${profile} limit=${2} />`}
        <${EarlierConversations} customer=${profile} isOnDemand exceptIds=${[ticket.conversationId, ...ticket.conversationIds]} />`
    }`;
}

/** @param {{page: import("./page.js").Page}} props */
function Links({ page: { ticket, subtasks } }) {
  const isOfCustomer = !ticket.problem && !ticket.parentId;
  return html`<${Subtasks} ticket=${ticket} subtasks=${subtasks} />
    ${!ticket.parentId && html`<${Problem} ticket=${ticket} />`}
    ${!ticket.problem && html`<${Conversations} ticket=${ticket} />`}
    ${isOfCustomer && html`<${Compensations} ticket=${ticket} /><${FollowUps} ticket=${ticket} />`}`;
}

/**
 * `onInsert` adds a text to the reply, if the user can write one.
 * @param {{item: import("./page.js").Item, rows: import("../timeline/rows.js").Row[], articleCount?: number,
 *   onInsert?: (text: string) => void}} props
 */
export function TicketDetails({ item, rows, articleCount, onInsert }) {
  const { page, ticket, work } = item;
  /** @param {api.Author_Kind[]} kinds */
  const textsBy = (kinds) =>
    rows.flatMap(({ message }) =>
      message?.text && !message.isNote && kinds.includes(message.kind) ? [message.text] : [],
    );
  const exchange = {
    conversationId: isOpen(work) ? work?.id : undefined,
    language: work?.summary.language ?? ticket?.language ?? "",
    questions: textsBy(["KIND_CUSTOMER"]),
    replies: textsBy(["KIND_AGENT", "KIND_SUPERVISOR"]),
  };
  const suggestions = useSuggestedArticles(exchange, selectedTab.value === "articles");
  // After a transfer, the summary still names this agent, who may no longer change the tags.
  const isOwn = work && (isOpen(work) || hasEnded(work));
  const ofConversation = useMemo(
    () =>
      work &&
      html`<${Customer} key=${work.id} conversation=${isOwn ? work.summary : { ...work.summary, agent: "" }} ticketId=${ticket?.ticketId} />`,
    [work?.summary, isOwn, ticket?.ticketId],
  );
  const firstId = ticket && isWebOrApp(ticket.account) ? ticket.conversationIds[0] : undefined;
  const view = html`${ticket && html`<${CommonValues} item=${item} ticket=${ticket} /><${Overview} ticket=${ticket} />`}
    ${ofConversation ?? (ticket?.customer && html`<${TicketCustomer} ticket=${ticket} />`)}
    ${firstId && firstId !== work?.id && html`<${FirstForm} conversationId=${firstId} />`}
    ${page && html`<${Properties} page=${page} /><${Links} page=${page} />`}`;
  const articles = {
    id: "articles",
    label: knowledge("articles"),
    count: suggestions.data?.length ?? articleCount,
    view: html`<${Articles} exchange=${exchange} suggestions=${suggestions} onInsert=${onInsert} />`,
  };
  return html`<${DetailsTabs} tabs=${[{ id: "customer", label: t("details"), view }, articles, ...(work ? [routingTab(work.summary)] : [])]} />`;
}
