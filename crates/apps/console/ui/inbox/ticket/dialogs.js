// The dialogs that snooze, assign, move, merge and split a ticket, and change its customer.

import { navigate } from "../../app/router.js";
import { me } from "../../app/session.js";
import { Dialog } from "../../components/dialog.js";
import { field } from "../../components/forms/draft.js";
import { Field } from "../../components/forms/field.js";
import { showDialog, showForm } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toast } from "../../components/toast.js";
import { typedCustomer } from "../../lib/text/addresses.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId, sleep } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { isInvited } from "../../lib/names.js";
import { html, useMemo, useState } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { excerpt } from "../agent/work.js";
import { SEARCH_DELAY_MS } from "../composer/suggestions.js";
import { TargetPicker } from "../directory.js";
import { itemPath } from "../paths.js";
import { mergeDrafts } from "../thread/saved.js";
import { absenceText } from "./absence.js";
import { changeInBackground, changeTicket, write } from "./data.js";
import { staffOptions } from "./fields.js";
import { customerOf, isActive, isMerged, label } from "./labels.js";
import { t } from "./messages.js";
import { snoozeTimes } from "./snooze.js";

/** @typedef {{value: string, name: string, detail?: string}} Choice */
/** @typedef {{ticket: tickets.Ticket, onClose: () => void}} Props */

const CHOICES_MAX = 50;
const FORWARD_PREFIX = /^((fwd?|wg|转发|轉寄)\s*[:：]\s*)+/i;

/** @param {{label: string, choices: Choice[], value: string | undefined, onChange: (value: string) => void}} props */
function Choices({ label: name, choices, value, onChange }) {
  if (choices.length === 0) return html`<p class="none muted" role="status">${t("noChoices")}</p>`;
  return html`<div role="radiogroup" aria-label=${name}>${choices.map(
    (choice) => html`<label key=${choice.value} class="target">
      <input type="radio" name=${name} checked=${choice.value === value} onChange=${() => onChange(choice.value)} />
      <span class="clip medium">${plain(choice.name)}</span> <span class="clip grow muted sm">${plain(choice.detail ?? "")}</span>
    </label>`,
  )}</div>`;
}

/** @param {string} value @param {(value: string) => void} onChange */
function searchField(value, onChange) {
  return html`<${Field} label=${t("find")} type="search" maxlength="64" autocomplete="off" autofocus value=${value}
    onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => onChange(event.currentTarget.value)} />`;
}

/** @param {{onChoose: (untilMs: number) => Promise<unknown>, onClose: () => void}} props */
function SnoozeDialog({ onChoose, onClose }) {
  const times = useMemo(() => snoozeTimes(connection.now()), []);
  const [chosen, setChosen] = useState("tomorrow");
  const choices = times.map(([key, ms]) => ({ value: key, name: t(key), detail: dateTime(ms, { weekday: "short" }) }));
  /** @param {Record<string, string>} values */
  async function submit({ until = "" }) {
    const untilMs = times.find(([key]) => key === chosen)?.[1] ?? Date.parse(until);
    if (!(untilMs > connection.now())) throw new ApiError({ message: t("timeInPast") });
    await onChoose(Math.round(untilMs));
  }
  return html`<${Dialog} title=${t("snoozeUntil")} description=${t("snoozeText")} submitLabel=${t("snooze")} onSubmit=${submit} onClose=${onClose}>
    <${Choices} label=${t("snoozeUntil")} choices=${[...choices, { value: "other", name: t("otherTime") }]} value=${chosen} onChange=${setChosen} />
    ${
      chosen === "other" &&
      html`<${Field} label=${t("due")} hint=${Intl.DateTimeFormat().resolvedOptions().timeZone} name="until" type="datetime-local" required />`
    }
  <//>`;
}

/** @param {(untilMs: number) => Promise<unknown>} onChoose */
export function askForSnooze(onChoose) {
  showDialog((onClose) => html`<${SnoozeDialog} onChoose=${onChoose} onClose=${onClose} />`);
}

/**
 * Lists the assignee, the user, and then the others. The first person that matches is chosen until the user chooses
 * another, so that a name and Enter suffice.
 * @param {Props} props
 */
function AssignDialog({ ticket, onClose }) {
  const [query, setQuery] = useState("");
  const [chosen, setChosen] = useState(/** @type {string | undefined} */ (undefined));
  const namesakes = Map.groupBy(staffOptions(), ([, name]) => name);
  const staff = staffOptions().map(([value, name]) => ({
    value,
    name,
    detail: [
      namesakes.get(name)?.length !== 1 && `@${value}`,
      value === ticket.assignee && t("assignee"),
      absenceText(value),
      isInvited(value) && t("notJoined"),
    ]
      .filter(Boolean)
      .join(" · "),
  }));
  const rank = (/** @type {Choice} */ { value }) => [me().name, ticket.assignee].lastIndexOf(value);
  const choices = [{ value: "", name: t("unassigned") }, ...staff.toSorted((a, b) => rank(b) - rank(a))]
    .filter(({ value, name }) => `${value}\n${name}`.toLowerCase().includes(query.trim().toLowerCase()))
    .slice(0, CHOICES_MAX);
  const suggested = choices.find(({ value }) => value) ?? choices[0];
  const assignee = (choices.find(({ value }) => value === chosen) ?? suggested)?.value;
  return html`<${Dialog} title=${t("assignTitle")} submitLabel=${t("assign")} disabled=${assignee === undefined}
    onSubmit=${async () => changeInBackground(ticket, { assignee })} onClose=${onClose}>
    ${searchField(query, setQuery)}
    <div class="targets"><${Choices} label=${t("assignee")} choices=${choices} value=${assignee} onChange=${setChosen} /></div>
  <//>`;
}

/** @param {tickets.Ticket} ticket */
export function askForAssignee(ticket) {
  showDialog((onClose) => html`<${AssignDialog} ticket=${ticket} onClose=${onClose} />`);
}

/** @param {Props} props */
function QueueDialog({ ticket, onClose }) {
  const [target, setTarget] = useState(/** @type {import("../directory.js").Target | undefined} */ (undefined));
  return html`<${Dialog} title=${t("queueTitle")} description=${t("queueText")} disabled=${!target}
    onSubmit=${() => changeTicket(ticket, { queue: target?.id })} onClose=${onClose}>
    <${TargetPicker} kind="queue" selected=${target} onSelect=${setTarget} />
  <//>`;
}

/** @param {tickets.Ticket} ticket */
export function askForQueue(ticket) {
  showDialog((onClose) => html`<${QueueDialog} ticket=${ticket} onClose=${onClose} />`);
}

/** It lists the customer's other tickets until the user searches. @param {Props} props */
function MergeDialog({ ticket, onClose }) {
  const { ticketId, account, customer } = ticket;
  const [text, setText] = useState("");
  const [chosen, setChosen] = useState("");
  const [way, setWay] = useState("notify");
  const requestId = useMemo(newId, [chosen, way]);
  const query = text.trim();
  const found = useQuery(
    async (signal) => {
      if (query) await sleep(SEARCH_DELAY_MS, signal);
      const filter = query ? { query } : { account, customer };
      /** @type {Input<tickets.ListTicketsRequest>} */
      const request = { filter, pageSize: CHOICES_MAX, order: "TICKET_ORDER_INBOX" };
      const { tickets } = await connection.call("TicketService/ListTickets", request, { signal });
      return tickets.filter((other) => other.ticketId !== ticketId && other.customer && !isMerged(other));
    },
    [query],
  );
  const into = found.data?.find((other) => other.ticketId === chosen);
  const isSameCustomer = into?.account === account && into.customer === customer;
  const areMails = [ticket, into].every((one) => one?.channel === "TICKET_CHANNEL_EMAIL");
  const isOtherSender = !!into && (areMails ? into.customer !== customer : !isSameCustomer);
  const sender = { name: customerOf(ticket) };
  const isNotified = isActive(ticket) && ticket.channel !== "TICKET_CHANNEL_PHONE";
  const ways = [{ value: "notify", name: t(isNotified ? "mergeNotify" : "mergeSilently", sender) }];
  if (areMails) ways.push({ value: "copy", name: t("mergeCopy", sender) });
  const copySender = isOtherSender && areMails && way === "copy";
  async function merge() {
    await write("TicketService/MergeTickets", { requestId, ticketId, intoTicketId: chosen, copySender });
    mergeDrafts(ticketId, chosen, isSameCustomer);
    toast(t("mergedInto", { id: chosen }));
    navigate(itemPath(chosen), { replace: true });
  }
  /** @param {tickets.Ticket} other */
  const choice = (other) => ({
    value: other.ticketId,
    name: other.subject,
    detail: [other.ticketId, customerOf(other), label(other.status)].join(" · "),
  });
  return html`<${Dialog} wide title=${t("mergeTitle", { id: ticketId })} description=${t("mergeText")} submitLabel=${t("merge")}
    disabled=${!into} onSubmit=${merge} onClose=${onClose}>
    <div class="full">${searchField(text, setText)}</div>
    <div class="targets full">
      ${whenLoaded(found, (others) => html`<${Choices} label=${t("tickets")} choices=${others.map(choice)} value=${chosen} onChange=${setChosen} />`)}
    </div>
    ${
      into &&
      !isSameCustomer &&
      html`<div class="banner warn" role="alert">${icon("triangle-alert")}
        <p class="wrap">${t(copySender ? "mergeCopyWarning" : "mergeOtherCustomer", { name: customerOf(into) })}</p></div>`
    }
    ${
      isOtherSender &&
      html`<div class="full"><${Choices} label=${sender.name} choices=${ways} value=${copySender ? "copy" : "notify"} onChange=${setWay} /></div>`
    }
  <//>`;
}

/** @param {tickets.Ticket} ticket */
export function askForMerge(ticket) {
  showDialog((onClose) => html`<${MergeDialog} ticket=${ticket} onClose=${onClose} />`);
}

/**
 * Returns a message's sequence number in its ticket. One that only the live stream has is copied by reading the ticket.
 * @param {tickets.TicketEntry | import("../timeline/rows.js").Message} message
 */
export async function sequenceOf(message) {
  if ("sequence" in message) return message.sequence;
  const { conversationId, conversationSequence, noteNumber = 0 } = message;
  const { entries } = await connection.call("TicketService/GetTicket", { conversationId });
  return entries.find(
    (entry) =>
      entry.conversationId === conversationId &&
      Number(entry.conversationSequence) === conversationSequence &&
      entry.number === noteNumber,
  )?.sequence;
}

/** Starts a new ticket from one of the customer's messages. @param {string} ticketId @param {Parameters<typeof sequenceOf>[0]} message */
export function askForSplit(ticketId, message) {
  const requestId = newId();
  showForm({
    title: t("split"),
    description: t("splitText"),
    intro: html`<p class="soft wrap"><q>${plain(excerpt(message.text, 200))}</q></p>`,
    submitLabel: t("create"),
    initial: { subject: "" },
    fields: [
      field("subject", t("subject"), {
        hint: t("splitHint"),
        attributes: { maxlength: LIMITS["tickets.SplitTicketRequest.subject.bytes"], dir: "auto" },
      }),
    ],
    async submit({ subject }) {
      const sequence = await sequenceOf(message);
      const { ticket } = await write("TicketService/SplitTicket", { requestId, ticketId, sequence, subject });
      toast(t("ticketCreated", { id: ticket?.ticketId ?? "" }));
      navigate(itemPath(ticket?.ticketId));
    },
  });
}

/** Gives a request to another customer, in whose new ticket it continues. @param {tickets.Ticket} ticket */
export function askForCustomer(ticket) {
  const { ticketId } = ticket;
  const requestId = newId();
  const isEmail = ticket.channel === "TICKET_CHANNEL_EMAIL";
  const maxlength = LIMITS["tickets.ChangeTicketCustomerRequest.subject.bytes"];
  showForm({
    title: t("changeCustomer"),
    description: t("changeCustomerText", { name: customerOf(ticket) }),
    submitLabel: t("changeCustomer"),
    initial: { customer: "", customerName: "", subject: ticket.subject.replace(FORWARD_PREFIX, "") },
    fields: [
      field("customer", isEmail ? t("newCustomerEmail") : t("customerAddress"), {
        attributes: { required: true, type: isEmail ? "email" : "text", spellcheck: false },
      }),
      field("customerName", t("customerName"), { attributes: { dir: "auto" } }),
      field("subject", t("subject"), {
        hint: t("changeCustomerSubjectHint"),
        attributes: { required: true, maxlength, dir: "auto" },
      }),
    ],
    async submit(values) {
      const customer = typedCustomer(values.customer);
      const changed = await write("TicketService/ChangeTicketCustomer", { requestId, ticketId, ...values, customer });
      const id = changed.ticket?.ticketId ?? "";
      mergeDrafts(ticketId, id, false);
      toast(t("customerChanged", { id }));
      navigate(itemPath(id), { replace: true });
    },
  });
}
