// The tools for a complaint: escalation, compensation with approval, and scheduled follow-up contacts.

import { hasRole, me } from "../../app/session.js";
import { field } from "../../components/forms/draft.js";
import { showForm } from "../../components/forms/form-dialogs.js";
import { MessageText, plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { Section } from "../conversation/section.js";
import { dateTime } from "../../lib/format.js";
import { userName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { catalog, write } from "./data.js";
import { staffOptions } from "./fields.js";
import { minorUnits, money, stateBadge } from "./labels.js";
import { t } from "./messages.js";
import { sectionButton } from "./related.js";

const TIER_MAX = LIMITS["tickets.TIER_MAX"];

/** @param {"reason" | "note"} name */
const textField = (name, required = true) =>
  field(name, t(name), {
    kind: "textarea",
    attributes: { required, maxlength: LIMITS["tickets.EscalateTicketRequest.reason.bytes"] },
  });

/** @param {tickets.Ticket} ticket */
export const mayEscalate = ({ tier, withSupervisor }) => tier < TIER_MAX || !withSupervisor;

/** @param {tickets.Ticket} ticket */
export function escalate({ ticketId, tier, withSupervisor }) {
  /** @type {import("../../components/forms/draft.js").Option[]} */
  const options = [];
  if (tier < TIER_MAX) options.push(["tier", t("tierNumber", { tier: tier + 1 })]);
  if (!withSupervisor) options.push(["supervisor", t("supervisors")]);
  showForm({
    title: t("escalate"),
    description: t("escalateText"),
    submitLabel: t("escalate"),
    initial: { target: options[0]?.[0], reason: "" },
    fields: [field("target", t("escalateTo"), { options }), textField("reason")],
    submit: ({ target, reason }) =>
      write("TicketService/EscalateTicket", { ticketId, toSupervisor: target === "supervisor", reason }),
  });
}

/** @param {string} ticketId */
function requestCompensation(ticketId) {
  const { currency = "EUR", compensationLimitMinor = "0" } = catalog.value?.settings ?? {};
  const step = 1 / minorUnits(currency);
  showForm({
    title: t("addCompensation"),
    description: t("compensationText", { limit: money(compensationLimitMinor, currency) }),
    initial: /** @type {{amount?: number, reason?: string}} */ ({}),
    fields: [
      field("amount", t("amountIn", { currency }), {
        kind: "number",
        attributes: { required: true, min: step, max: 1e9, step },
      }),
      textField("reason"),
    ],
    submit: ({ amount = 0, reason }) =>
      write("TicketService/RequestCompensation", { ticketId, amountMinor: Math.round(amount / step), reason }),
  });
}

/** @param {string} ticketId @param {tickets.Compensation} compensation @param {boolean} approve */
function decide(ticketId, { number, amountMinor, currency, reason }, approve) {
  showForm({
    title: t(approve ? "approveQuestion" : "rejectQuestion", { amount: money(amountMinor, currency) }),
    intro: html`<${MessageText} text=${reason} />`,
    submitLabel: t(approve ? "approve" : "reject"),
    danger: !approve,
    initial: { ticketId, number, approve },
    fields: [textField("note", false)],
    submit: (request) => write("TicketService/DecideCompensation", request),
  });
}

/** @param {{ticket: tickets.Ticket}} props */
export function Compensations({ ticket }) {
  const { ticketId, compensations } = ticket;
  const canDecide = (/** @type {tickets.Compensation} */ { state, requestedBy }) =>
    state === "COMPENSATION_STATE_PENDING" && hasRole("ROLE_SUPERVISOR") && requestedBy !== me().name;
  return html`<${Section} title=${t("compensation")} aside=${sectionButton(ticket, t("addCompensation"), () => requestCompensation(ticketId))}>
    ${compensations.map(
      (compensation) => html`<div key=${compensation.number} class="record">
        <p class="row"><b class="grow num">${money(compensation.amountMinor, compensation.currency)}</b>${stateBadge(compensation.state)}</p>
        <${MessageText} text=${compensation.reason} />
        <p class="muted sm wrap">
          ${t("requestedBy", { name: userName(compensation.requestedBy) })}${compensation.decidedBy && ` · ${t("decidedBy", { name: userName(compensation.decidedBy) })}`}
        </p>
        ${
          canDecide(compensation) &&
          html`<p class="row">
            <button type="button" class="btn small primary" onClick=${() => decide(ticketId, compensation, true)}>${t("approve")}</button>
            <button type="button" class="btn small" onClick=${() => decide(ticketId, compensation, false)}>${t("reject")}</button>
          </p>`
        }
      </div>`,
    )}
  <//>`;
}

/** @param {tickets.Ticket} ticket */
function scheduleFollowUp({ ticketId, assignee }) {
  const hint = Intl.DateTimeFormat().resolvedOptions().timeZone;
  showForm({
    title: t("scheduleFollowUp"),
    description: t("followUpText"),
    initial: { due: "", user: assignee || me().name, note: "" },
    fields: [
      field("due", t("due"), { hint, attributes: { type: "datetime-local", required: true } }),
      field("user", t("contactBy"), { options: staffOptions() }),
      textField("note"),
    ],
    submit: ({ due, ...rest }) =>
      write("TicketService/ScheduleFollowUp", { ticketId, dueWallMs: Math.max(0, Date.parse(due)), ...rest }),
  });
}

/** @param {{ticket: tickets.Ticket}} props */
export function FollowUps({ ticket }) {
  const cancel = (/** @type {number} */ number) =>
    write("TicketService/CancelFollowUp", { ticketId: ticket.ticketId, number }).catch(toastError);
  return html`<${Section} title=${t("followUps")} aside=${sectionButton(ticket, t("scheduleFollowUp"), () => scheduleFollowUp(ticket))}>
    ${ticket.followUps.map(
      (followUp) => html`<div key=${followUp.number} class="record">
        <p class="row"><b class="grow">${dateTime(followUp.dueWallMs, { timeZoneName: "short" })}</b>${stateBadge(followUp.state)}</p>
        <${MessageText} text=${followUp.note} />
        <p class="row muted sm">
          <span class="grow clip">${plain(userName(followUp.user))}</span>
          ${
            followUp.state === "TICKET_FOLLOW_UP_STATE_SCHEDULED" &&
            html`<button type="button" class="btn small" onClick=${() => cancel(followUp.number)}>
              ${t("cancelFollowUp")}
            </button>`
          }
        </p>
      </div>`,
    )}
  <//>`;
}
