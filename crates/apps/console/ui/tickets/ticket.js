// One ticket's page: its timeline and composer, beside its properties.

import { t as app } from "../app/messages.js";
import { Controls } from "../components/form-controls.js";
import { icon } from "../components/icon.js";
import { t as common } from "../components/messages.js";
import { Empty, ErrorBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { toast } from "../components/toast.js";
import { fact } from "../conversations/facts.js";
import { Section } from "../conversations/section.js";
import { profilePath } from "../customers/summary.js";
import { connection } from "../lib/connection.js";
import { dateTime } from "../lib/format.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { html, useEffect } from "../lib/preact.js";
import { Compensations, FollowUps, escalate } from "./complaint.js";
import { Composer } from "./composer.js";
import { markRead, notifications, useLiveQuery } from "./data.js";
import { useEditor } from "./editor.js";
import { SlaBadge, customerOf, isActive, isClosed, label, marks, nameIn, stateBadge } from "./labels.js";
import { t } from "./messages.js";
import { Conversations, Problem, Subtasks, reportProblem } from "./related.js";
import { Timeline, actorName, changeText } from "./timeline.js";

const POLL_MS = 4_000;

/** @param {{ticket: tickets.Ticket}} props */
function Header({ ticket }) {
  const { ticketId, problem, tier, withSupervisor } = ticket;
  return html`<header class="bar">
    <a class="btn square ghost" href="/tickets${location.search}" aria-label=${app("tickets")}>${icon("arrow-left")}</a>
    <div class="grow">
      <h2 class="clip" title=${ticket.subject}>${plain(ticket.subject)}</h2>
      <p class="row tight muted sm"><span class="num">${ticketId}</span>${stateBadge(ticket.status)}${marks(ticket)}</p>
    </div>
    ${isActive(ticket) && problem && html`<button type="button" class="btn" onClick=${() => reportProblem(ticket)}>${t("reportProblem")}</button>`}
    ${
      isActive(ticket) &&
      (tier < 3 || !withSupervisor) &&
      html`<button type="button" class="btn" onClick=${() => escalate(ticket)}>
        ${icon("trending-up")}${t("escalate")}
      </button>`
    }
  </header>`;
}

/** @param {{entries: tickets.TicketEntry[]}} props */
function Conflict({ entries }) {
  return html`<div class="banner warn conflict" role="alert">${icon("triangle-alert")}<div class="grow wrap">
    <p><strong>${t("conflictTitle")}</strong></p>
    <ul>${entries.slice(-5).map((entry) => html`<li>${plain(actorName(entry))}: ${entry.changes.map((change) => changeText(change, entry)).join("; ")}</li>`)}</ul>
    <p>${t("conflictText")}</p>
  </div></div>`;
}

/** @param {{ticket: tickets.Ticket, editor: import("./editor.js").Editor}} props */
function Properties({ ticket, editor: { fields, draft, save, discard } }) {
  const action = useAction();
  const isChanged = draft.changes.length > 0;
  // The values of fields that were removed from the settings are still part of the ticket.
  const retired = Object.entries(ticket.fields).filter(([key]) => !fields.some(({ path }) => path[1] === key));
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    if (isChanged) void action.run(async () => (await save()) && toast(t("ticketSaved")));
  }
  return html`<form class="part" aria-label=${t("properties")} onSubmit=${submit}>
    <fieldset class="properties" disabled=${isClosed(ticket)}><${Controls} fields=${fields} draft=${draft} /></fieldset>
    ${retired.length > 0 && html`<dl class="facts">${retired.map(([key, value]) => fact(nameIn("fields", key), value))}</dl>`}
    ${isChanged && html`<${ErrorBanner} error=${action.error} />`}
    ${
      !isClosed(ticket) &&
      html`<div class="row">
        <button class="btn grow ${isChanged ? "primary" : ""}" aria-disabled=${!isChanged} aria-busy=${action.busy}>${common("save")}</button>
        ${isChanged && html`<button type="button" class="btn" onClick=${discard}>${t("discard")}</button>`}
      </div>`
    }
  </form>`;
}

/** @param {{ticket: tickets.Ticket}} props */
function Summary({ ticket }) {
  const { account, customer, sla } = ticket;
  const profile = useQuery(
    async (signal) =>
      customer
        ? (
            await connection.call(
              "CustomerService/GetCustomer",
              { identity: { account, address: customer } },
              { signal },
            )
          ).customer
        : undefined,
    [account, customer],
  ).data;
  const name = customer && customerOf(ticket);
  return html`<${Section} title=${t("overview")}><dl class="facts">
    ${fact(t("customer"), name, profile && html`<a class="link" href=${profilePath(profile.customerId)}>${plain(name)}</a>`)}
    ${fact(t("address"), !!ticket.customerName && !customer.startsWith("anonymous:") && customer)}
    ${fact(t("account"), account)}
    ${fact(t("source"), label(ticket.source))}
    ${fact(t("created"), dateTime(ticket.createdWallMs, { timeZoneName: "short" }))}
    ${fact(t("reported"), Number(ticket.reportedWallMs) > 0 && dateTime(ticket.reportedWallMs))}
    ${fact(t("slaPolicy"), sla?.policy ?? "")}
    ${fact(t("first_response"), sla?.firstResponse?.state ?? "", html`<${SlaBadge} target=${sla?.firstResponse} />`)}
    ${fact(t("resolution"), sla?.resolution?.state ?? "", html`<${SlaBadge} target=${sla?.resolution} />`)}
  </dl><//>`;
}

/** @param {{page: import("./editor.js").Page, error?: import("../lib/connect.js").ApiError}} props */
function Loaded({ page, error }) {
  const [{ ticket }, editor] = [page, useEditor(page)];
  const unreadId = notifications.value.data?.notifications.find(
    ({ ticketId, read }) => ticketId === ticket.ticketId && !read,
  )?.notificationId;
  useEffect(() => {
    const mark = () => void (unreadId && !document.hidden && markRead(ticket.ticketId).catch(() => {}));
    mark();
    document.addEventListener("visibilitychange", mark);
    return () => document.removeEventListener("visibilitychange", mark);
  }, [unreadId]);
  const isOfCustomer = !ticket.problem && !ticket.parentId;
  return html`<div class="ticket">
    <div class="page">
      <${Header} ticket=${ticket} /><${ErrorBanner} error=${error} />
      <${Timeline} page=${page} />
      ${editor.conflict && html`<${Conflict} entries=${editor.conflict} />`}
      <${Composer} ticket=${ticket} editor=${editor} />
    </div>
    <section class="details" aria-label=${t("properties")}><div class="scroll" tabindex="0" role="group" aria-label=${t("details")}>
      <${Summary} ticket=${ticket} />
      <${Properties} ticket=${ticket} editor=${editor} />
      <${Subtasks} ticket=${ticket} subtasks=${page.subtasks} />
      ${!ticket.parentId && html`<${Problem} ticket=${ticket} />`}
      ${!ticket.problem && html`<${Conversations} ticket=${ticket} />`}
      ${isOfCustomer && html`<${Compensations} ticket=${ticket} /><${FollowUps} ticket=${ticket} />`}
    </div></section>
  </div>`;
}

/** @param {{ticketId: string}} props */
export function TicketPage({ ticketId }) {
  const query = useLiveQuery(
    (signal) => connection.call("TicketService/GetTicket", { ticketId }, { signal }),
    [ticketId],
    POLL_MS,
  );
  if (query.error?.reason === "NOT_FOUND" || query.error?.reason === "FIELD_INVALID") {
    return html`<${Empty} icon="search" tone="neutral" title=${t("notFound")} text=${t("notFoundText")}>
      <a class="btn" href="/tickets">${app("tickets")}</a>
    <//>`;
  }
  return whenLoaded(
    query,
    ({ ticket, ...page }) => ticket && html`<${Loaded} page=${{ ...page, ticket }} error=${query.error} />`,
  );
}
