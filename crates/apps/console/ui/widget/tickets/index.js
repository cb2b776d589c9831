// The customer's tickets: a list, and one ticket with its progress, its comments and a reply.

import { Avatar, MessageText, plain } from "../../components/text.js";
import { FILES_MAX, uploadAttachment } from "../../lib/attachments.js";
import { connection, newId } from "../../lib/connection.js";
import { dateTime } from "../../lib/format.js";
import { isSendKey, useAction, useQuery } from "../../lib/hooks.js";
import { html, signal, useRef, useState } from "../../lib/preact.js";
import { saveTicketFile } from "../../lib/ticket-files.js";
import { t as extras } from "../extras/messages.js";
import { extraIcon, useIsVisible } from "../extras/parts.js";
import { TicketSurvey } from "../extras/survey.js";
import { openTicket } from "../extras/tickets.js";
import { uploadProblemText } from "../extras/tray.js";
import { t as main } from "../messages.js";
import { Face, IconButton, MinimizeButton, Problem, catchFocus, companyName, icon } from "../parts.js";
import { t } from "./messages.js";

/** @typedef {import("../session.js").Session} Session */
/** It keeps its request ID until it changes, so that a second attempt cannot double it. @typedef {{text: string, files: api.Attachment[], requestId: string}} Reply */

const TICKET_POLL_MS = 5_000;
const ROWS_FIRST = 3;
const STEPS = /** @type {const} */ (["received", "inProgress", "resolved"]);
/** Each status has a text, a tone, and the step that it has reached. */
const STATUSES = /** @type {const} */ ({
  TICKET_STATUS_UNSPECIFIED: ["received", "neutral", 0],
  TICKET_STATUS_NEW: ["received", "neutral", 0],
  TICKET_STATUS_OPEN: ["inProgress", "blue", 1],
  TICKET_STATUS_PENDING: ["waitingForYou", "warn", 1],
  TICKET_STATUS_RESOLVED: ["resolved", "ok", 2],
  TICKET_STATUS_CLOSED: ["closed", "neutral", 2],
});

/** The unsent replies by ticket, which survive minimizing the panel. */
const replies = signal(/** @type {Record<string, Reply>} */ ({}));

/** @param {tickets.CustomerTicket} ticket */
const statusOf = ({ status }) => STATUSES[status] ?? STATUSES.TICKET_STATUS_OPEN;

/** @param {{session: Session, rows: tickets.CustomerTicket[]}} props */
export function List({ session, rows }) {
  const [showsAll, setShowsAll] = useState(false);
  /** @param {tickets.CustomerTicket} ticket */
  const open = (ticket) => (openTicket.value = { session, view: html`<${TicketView} ticket=${ticket} />` });
  return html`<div class="box my-tickets" role="group" aria-labelledby="my-tickets">
    <h2 id="my-tickets">${t("yourTickets")}</h2>
    ${rows.slice(0, showsAll ? undefined : ROWS_FIRST).map(
      (ticket) => html`<button type="button" key=${ticket.ticketId} class="row option"
        onClick=${() => open(ticket)}>
        <span class="grow"><b class="clip">${plain(ticket.subject)}</b> <span class="muted sm">${dateTime(ticket.updatedWallMs)}</span></span>
        <span class="badge ${statusOf(ticket)[1]}">${t(statusOf(ticket)[0])}</span>${icon("chevron-right")}
      </button>`,
    )}
    ${
      rows.length > ROWS_FIRST &&
      html`<button type="button" class="unfold sm" aria-expanded=${showsAll} onClick=${() => setShowsAll(!showsAll)}>
        ${main(showsAll ? "showLess" : "showAll")}
      </button>`
    }
  </div>`;
}

/** @param {{ticket: tickets.CustomerTicket}} props */
function Progress({ ticket }) {
  const [text, , reached] = statusOf(ticket);
  return html`<div class="ticket-progress">
    <ol aria-label=${t("progress")}>${STEPS.map(
      (step, at) => html`<li class=${at <= reached ? "reached" : ""}
        aria-current=${at === reached ? "step" : undefined}>${t(at === reached ? text : step)}</li>`,
    )}</ol>
    <p class="muted sm" role="status">${t(`${text}Text`)}</p>
  </div>`;
}

/** @param {{ticketId: string, comment: tickets.CustomerComment}} props */
function Comment({ ticketId, comment: { sequence, fromCustomer, authorName, text, attachments, wallMs } }) {
  const action = useAction();
  return html`<div class="msg ${fromCustomer ? "out" : ""}">
    <p class="xs muted clip ${fromCustomer ? "" : "author"}">${plain(fromCustomer ? t("you") : authorName || companyName())} · ${dateTime(wallMs)}</p>
    ${!fromCustomer && (authorName ? html`<${Avatar} name=${authorName} size="s" />` : html`<${Face} />`)}
    <p class="bubble">
      ${text && html`<${MessageText} text=${text} />`}
      ${attachments.map(
        (
          file,
        ) => html`<button type="button" class="sent-file" onClick=${() => action.run(() => saveTicketFile(ticketId, sequence, file))}>
          <span class="row"><b class="grow clip">${plain(file.name)}</b>${extraIcon("download")}</span>
        </button>`,
      )}
      ${action.error && html`<span class="file-problem sm" role="alert">${extras(action.error.reason === "NOT_FOUND" ? "fileGone" : "downloadFailed")}</span>`}
    </p>
  </div>`;
}

/** @param {{ticket: tickets.CustomerTicket, onSent: () => void}} props */
function ReplyForm({ ticket: { ticketId, status }, onSent }) {
  const [sending, uploading, picker] = [
    useAction(),
    useAction(),
    useRef(/** @type {HTMLInputElement | null} */ (null)),
  ];
  const read = () => replies.value[ticketId] ?? { text: "", files: [], requestId: "" };
  /** @param {Partial<Reply>} change */
  const edit = (change) =>
    (replies.value = { ...replies.peek(), [ticketId]: { ...read(), ...change, requestId: newId() } });
  const { text, files, requestId } = read();
  /** @param {Event} event */
  async function send(event) {
    event.preventDefault();
    if (uploading.busy || (!text.trim() && files.length === 0)) return;
    const request = { requestId, ticketId, text: text.trim(), attachmentIds: files.map(({ id }) => id) };
    if (!(await sending.run(() => connection.call("TicketService/ReplyToMyTicket", request)))) return;
    edit({ text: read().text.replace(text, ""), files: read().files.filter((file) => !files.includes(file)) });
    onSent();
  }
  /** @param {{currentTarget: HTMLInputElement}} event */
  function attach({ currentTarget: input }) {
    const file = input.files?.[0];
    input.value = "";
    if (file)
      void uploading.run(() => uploadAttachment("", file).then((stored) => edit({ files: [...read().files, stored] })));
  }
  return html`${sending.error && html`<${Problem} text=${sending.error.reason === "MESSAGE_TOO_LARGE" ? main("refusedLong") : extras("actionFailed")} />`}
    ${uploading.error && html`<${Problem} text=${uploadProblemText(uploading.error)} />`}
    ${uploading.busy && html`<p class="muted sm" role="status">${t("uploading")}</p>`}
    ${
      files.length > 0 &&
      html`<ul class="tray" aria-label=${extras("files")}>${files.map(
        (file) => html`<li key=${file.id} class="row">
          <b class="grow clip">${plain(file.name)}</b>
          <${IconButton} label=${extras("remove", { name: file.name })} name="x" onClick=${() => edit({ files: files.filter((other) => other !== file) })} />
        </li>`,
      )}</ul>`
    }
    <form class="input write my-ticket-reply" onSubmit=${send}>
      <textarea rows="1" dir="auto" enterkeyhint="send" aria-label=${t("reply")} value=${text}
        placeholder=${t(status === "TICKET_STATUS_RESOLVED" ? "replyToReopen" : "reply")}
        onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => edit({ text: event.currentTarget.value })}
        onKeyDown=${(/** @type {KeyboardEvent} */ event) => isSendKey(event) && send(event)} />
      <button type="button" class="btn square ghost attach" aria-label=${extras("attach")} disabled=${files.length >= FILES_MAX}
        onClick=${() => uploading.busy || picker.current?.click()}>${extraIcon("paperclip")}</button>
      <input ref=${picker} type="file" hidden onChange=${attach} />
      <button class="btn square primary" aria-label=${main("send")} aria-busy=${sending.busy}>${icon("arrow-up")}</button>
    </form>`;
}

/** @param {{ticket: tickets.CustomerTicket}} props */
function TicketView({ ticket: listed }) {
  const { ticketId } = listed;
  const intervalMs = useIsVisible() ? TICKET_POLL_MS : 0;
  const query = useQuery(
    (signal) => connection.call("TicketService/GetMyTicket", { ticketId }, { signal }),
    [ticketId],
    intervalMs,
  );
  const ticket = query.data?.ticket ?? listed;
  return html`<header>
      <${IconButton} label=${main("back")} name="chevron-left" onClick=${() => (openTicket.value = undefined)} />
      <div class="grow"><h1 class="clip" dir="auto">${plain(ticket.subject)}</h1><p class="sm clip">${ticketId}</p></div>
      <${MinimizeButton} />
    </header>
    <${Progress} ticket=${ticket} />
    <div ref=${catchFocus} class="thread" role="group" tabindex="0" aria-label=${main("history")}><div class="pane">
      <p class="event">${t("createdAt", { time: dateTime(ticket.createdWallMs) })}</p>
      <div class="log" role="log" aria-label=${main("messages")}>
        ${query.data?.comments.map((comment) => html`<${Comment} key=${comment.sequence} ticketId=${ticketId} comment=${comment} />`)}
      </div>
      ${statusOf(ticket)[2] === STEPS.length - 1 && html`<${TicketSurvey} ticketId=${ticketId} />`}
    </div></div>
    <div class="stack dock">
      ${query.error && html`<${Problem} text=${t("loadFailed")} />`}
      ${ticket.status !== "TICKET_STATUS_CLOSED" && html`<${ReplyForm} ticket=${ticket} onSent=${query.reload} />`}
    </div>`;
}

const link = Object.assign(document.createElement("link"), {
  rel: "stylesheet",
  href: "/assets/widget/tickets/tickets.css",
});
await new Promise((resolve) => document.head.append(Object.assign(link, { onload: resolve, onerror: resolve })));
