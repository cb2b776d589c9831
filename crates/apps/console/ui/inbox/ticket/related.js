// What a ticket is linked to: sub-tasks or its parent, and a problem or its tickets.

import { field } from "../../components/forms/draft.js";
import { showDialog, showForm } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { PartialBanner } from "../../components/states.js";
import { toastError } from "../../components/toast.js";
import { Section, sectionBody } from "../conversation/section.js";
import { connection } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { itemPath } from "../paths.js";
import { CreateDialog } from "./create.js";
import { changeTicket, useLiveQuery, write } from "./data.js";
import { TicketLinks, isMerged } from "./labels.js";
import { t } from "./messages.js";

const PAGE_SIZE_MAX = 100;

/** The button in a section's heading. A merged ticket has none. @param {tickets.Ticket} ticket @param {string} name @param {() => unknown} onClick */
export function sectionButton(
  ticket,
  name,
  onClick,
  /** @type {import("../../components/icon.js").IconName} */ symbol = "plus",
) {
  return (
    !isMerged(ticket) &&
    html`<button type="button" class="btn small square ghost" aria-label=${name} title=${name} onClick=${onClick}>${icon(symbol)}</button>`
  );
}

/** Returns the active problems. @returns {Promise<import("../../components/forms/draft.js").Option[]>} */
export async function problemOptions() {
  const { tickets } = await connection.call("TicketService/ListTickets", {
    viewId: "problems",
    pageSize: PAGE_SIZE_MAX,
    order: "TICKET_ORDER_INBOX",
  });
  return tickets.map(({ ticketId, subject }) => [ticketId, `${subject} (${ticketId})`]);
}

/** @param {tickets.Ticket} ticket */
export function reportProblem({ ticketId }) {
  showForm({
    title: t("reportProblem"),
    description: t("reportProblemText"),
    submitLabel: t("report"),
    initial: { ticketId },
    fields: [field("note", t("note"), { kind: "textarea" })],
    submit: (request) => write("TicketService/ReportProblem", request),
  });
}

/** Another ticket, or only its ID if the user may not see it. @param {{ticketId: string}} props */
function Linked({ ticketId }) {
  const ticket = useQuery((signal) => connection.call("TicketService/GetTicket", { ticketId }, { signal }), [ticketId])
    .data?.ticket;
  return ticket
    ? html`<${TicketLinks} rows=${[ticket]} />`
    : html`<a class="link" href=${itemPath(ticketId)}>${ticketId}</a>`;
}

/** @param {{ticket: tickets.Ticket, subtasks: tickets.Ticket[]}} props */
export function Subtasks({ ticket, subtasks }) {
  if (ticket.parentId) return html`<${Section} title=${t("parent")}><${Linked} ticketId=${ticket.parentId} /><//>`;
  const add = () => showDialog((onClose) => html`<${CreateDialog} parentId=${ticket.ticketId} onClose=${onClose} />`);
  return html`<${Section} title=${t("subtasks")} aside=${sectionButton(ticket, t("addSubtask"), add)}>
    ${subtasks.length > 0 && html`<${TicketLinks} rows=${subtasks} />`}
  <//>`;
}

/** @param {{problemId: string}} props */
function Affected({ problemId }) {
  /** @type {Input<tickets.ListTicketsRequest>} */
  const request = { filter: { problemId }, pageSize: PAGE_SIZE_MAX, order: "TICKET_ORDER_INBOX" };
  const query = useLiveQuery(
    () => connection.call("TicketService/ListTickets", request),
    [problemId],
    { ids: [problemId] },
    ({ ticketId, ticket }, page) =>
      ticket?.problemId === problemId || page?.tickets.some((linked) => linked.ticketId === ticketId),
  );
  return html`<${Section} title=${t("linkedTickets")}>${sectionBody(
    query,
    ({ tickets, nextPageToken, missingCells }) => html`
      <${PartialBanner} cells=${missingCells} />
      <p class="muted sm">${t(nextPageToken ? "firstTickets" : "ticketCount", { count: tickets.length })}</p>
      <${TicketLinks} rows=${tickets} />`,
  )}
  <//>`;
}

/** @param {{ticket: tickets.Ticket}} props */
export function Problem({ ticket }) {
  const { problemId } = ticket;
  if (ticket.problem) return html`<${Affected} problemId=${ticket.ticketId} />`;
  async function link() {
    const problems = await problemOptions();
    showForm({
      title: t("linkProblem"),
      description: t("linkProblemText"),
      initial: { problemId },
      fields: [field("problemId", t("problem"), { options: [["", t("noProblem")], ...problems] })],
      submit: (values) => changeTicket(ticket, { problemId: values.problemId ?? "" }),
    });
  }
  return html`<${Section} title=${t("problem")} aside=${sectionButton(ticket, t("linkProblem"), () => link().catch(toastError), "link")}>
    ${problemId && html`<${Linked} ticketId=${problemId} />`}
  <//>`;
}
