// A ticket's comments and history, oldest first.

import { icon } from "../components/icon.js";
import { ErrorBanner } from "../components/states.js";
import { Avatar, MessageText, plain } from "../components/text.js";
import { toastError } from "../components/toast.js";
import { fileSize } from "../lib/attachments.js";
import { connection } from "../lib/connection.js";
import { dateTime } from "../lib/format.js";
import { useAction } from "../lib/hooks.js";
import { stripBidiControls } from "../lib/i18n.js";
import { html, useRef } from "../lib/preact.js";
import { saveTicketFile } from "../lib/ticket-files.js";
import { customerOf, label, money, nameIn, ticketPath, userName } from "./labels.js";
import { t } from "./messages.js";

/** @typedef {{ticket: tickets.Ticket, entry: tickets.TicketEntry}} Props */

/** The entries that draw attention. @type {Partial<Record<tickets.EntryKind, string>>} */
const TONES = {
  ENTRY_KIND_SLA_WARNING: "warn",
  ENTRY_KIND_ESCALATED: "warn",
  ENTRY_KIND_SLA_BREACHED: "bad",
  ENTRY_KIND_NOTIFICATION_FAILED: "bad",
};

/** @param {tickets.TicketEntry} entry */
export function actorName({ actorKind, actorName: name, actor }, customer = t("customer")) {
  if (actorKind === "ACTOR_KIND_RULE") return t("ruleNamed", { name });
  return name || actor || (actorKind === "ACTOR_KIND_CUSTOMER" ? customer : "Antiphon");
}

/** @param {string} field @param {string} value @param {tickets.EntryKind} kind */
function valueText(field, value, kind) {
  const prefix = {
    status: "TICKET_STATUS",
    priority: "TICKET_PRIORITY",
    state: `${kind.replace("ENTRY_KIND_", "")}_STATE`,
  }[field];
  if (!value) return "–";
  if (prefix) return label(`${prefix}_${value.toUpperCase()}`, {}, value);
  if (field === "type" || field === "department") return nameIn(`${field}s`, value);
  return field === "assignee" ? userName(value) : value;
}

/** Describes one changed value, such as `Priority: Normal → High`. @param {tickets.FieldChange} change @param {tickets.TicketEntry} entry */
export function changeText({ field, from, to }, { kind }) {
  if (field === "state") return valueText(field, to, kind);
  if (field === "with_supervisor") return t(to === "true" ? "withSupervisor" : "leftSupervisor");
  const key = field.replace(/_(\w)/g, (_, letter) => letter.toUpperCase());
  const name = field.startsWith("fields.") ? nameIn("fields", field.slice("fields.".length)) : label(key);
  return stripBidiControls(`${name}: ${from ? `${valueText(field, from, kind)} → ` : ""}${valueText(field, to, kind)}`);
}

/** @param {Props} props */
function HistoryEntry({ ticket, entry }) {
  const { kind, text, changes, number } = entry;
  const compensation =
    kind === "ENTRY_KIND_COMPENSATION" && ticket.compensations.find((candidate) => candidate.number === number);
  const values = {
    target: label(text),
    amount: compensation ? money(compensation.amountMinor, compensation.currency) : "",
  };
  const parts = [
    kind !== "ENTRY_KIND_CHANGED" && label(kind, values),
    ...changes.map((change) => changeText(change, entry)),
  ];
  const isLink = kind === "ENTRY_KIND_SUBTASK_RESOLVED";
  return html`<li class="event ${TONES[kind] ? `toned ${TONES[kind]}` : "muted"}">
    ${icon(TONES[kind] ? "triangle-alert" : "history", "s")}
    <div class="grow">
      <b>${plain(actorName(entry, customerOf(ticket)))}</b> · ${parts.filter(Boolean).join(" · ")}
      ${isLink ? html` <a href=${ticketPath(text)}>${text}</a>` : text && !kind.includes("_SLA_") && html`<${MessageText} text=${text} />`}
    </div>
    <time>${dateTime(entry.wallMs)}</time>
  </li>`;
}

/** @param {Props} props */
function Comment({ ticket, entry }) {
  const { text, mentions, attachments } = entry;
  const name = actorName(entry, customerOf(ticket));
  const decorate = (/** @type {string} */ part) =>
    part
      .split(/(@\w(?:[\w.@-]{0,62}\w)?)/)
      .map((piece, at) =>
        at % 2 && mentions.includes(piece.slice(1).toLowerCase()) ? html`<mark>${piece}</mark>` : piece,
      );
  return html`<li class="comment ${entry.public ? "" : "internal"}">
    <${Avatar} name=${name} />
    <div>
      <p class="row">
        <b class="clip">${plain(name)}</b>
        ${entry.actorKind === "ACTOR_KIND_CUSTOMER" && html`<span class="badge outline">${t("customer")}</span>`}
        ${!entry.public && html`<span class="badge warn">${icon("lock")}${t("internal")}</span>`}
        <time class="end muted sm">${dateTime(entry.wallMs)}</time>
      </p>
      ${text && html`<${MessageText} text=${text} lang=${ticket.language} decorate=${decorate} />`}
      ${
        attachments.length > 0 &&
        html`<p class="files">${attachments.map(
          (file) => html`<button type="button" key=${file.id} class="btn small"
            onClick=${() => saveTicketFile(ticket.ticketId, entry.sequence, file).catch(toastError)}>
            ${icon("download")}<span class="clip">${plain(file.name)}</span> <span class="muted">${fileSize(file.sizeBytes)}</span>
          </button>`,
        )}</p>`
      }
    </div>
  </li>`;
}

/** @param {{page: import("./editor.js").Page}} props */
export function Timeline({ page }) {
  const { ticket } = page;
  const action = useAction();
  // Entries never change, so those that drop out of the newest page can stay.
  const known = useRef({
    entries: /** @type {Map<number, tickets.TicketEntry>} */ (new Map()),
    hasEarlier: page.hasEarlierEntries,
  }).current;
  for (const entry of page.entries) known.entries.set(entry.sequence, entry);
  const entries = [...known.entries.values()].sort((a, b) => a.sequence - b.sequence);
  async function loadEarlier() {
    const earlier = await connection.call("TicketService/GetTicket", {
      ticketId: ticket.ticketId,
      beforeSequence: entries[0]?.sequence,
    });
    for (const entry of earlier.entries) known.entries.set(entry.sequence, entry);
    known.hasEarlier = earlier.hasEarlierEntries;
  }
  return html`<div class="scroll history" role="log" tabindex="0" aria-label=${t("timeline")}><div>
    ${
      known.hasEarlier &&
      html`<button type="button" class="btn small" aria-busy=${action.busy} onClick=${() => action.run(loadEarlier)}>
        ${t("showEarlier")}
      </button>`
    }
    <${ErrorBanner} error=${action.error} />
    <ol>${entries.map(
      (entry) =>
        html`<${entry.kind === "ENTRY_KIND_COMMENT" ? Comment : HistoryEntry} key=${entry.sequence} ticket=${ticket} entry=${entry} />`,
    )}</ol>
  </div></div>`;
}
