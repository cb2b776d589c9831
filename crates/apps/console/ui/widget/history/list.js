// The list of the customer's conversations and tickets on the home view.

import { plain } from "../../components/text/text.js";
import { dateTime } from "../../lib/format.js";
import { batch, html, useLayoutEffect, useState } from "../../lib/preact.js";
import { t as main } from "../messages.js";
import { icon } from "../parts.js";
import { t } from "./messages.js";

/** @typedef {import("../session.js").Session} Session */
/** @typedef {Session["conversation"]} Conversation */

const ROWS_FIRST = 3;
/** The text and the tone of each status that a customer sees. @type {Record<string, ["received" | "inProgress" | "waitingForYou" | "resolved", string]>} */
const STATUSES = {
  TICKET_STATUS_NEW: ["received", "neutral"],
  TICKET_STATUS_PENDING: ["waitingForYou", "warn"],
  TICKET_STATUS_RESOLVED: ["resolved", "ok"],
};

/** @param {tickets.CustomerTicket} ticket @returns {(typeof STATUSES)[string]} */
export const statusOf = ({ status }) => STATUSES[status] ?? ["inProgress", "blue"];

/** The ongoing chat that a customer has left to read an earlier one. @type {WeakMap<Conversation, Conversation["shared"]["value"]>} */
const interrupted = new WeakMap();

/** @param {Session} session @param {tickets.CustomerTicket} ticket */
function select({ conversation, outbox }, { ticketId, conversationId }) {
  const shared = conversation.shared.peek();
  outbox.refusal.value = undefined;
  // A chat that has ended stays, with its survey.
  if (shared.ticketId === ticketId && !conversationId) return;
  if (shared.id && !conversation.hasEnded.peek() && !conversationId) interrupted.set(conversation, shared);
  batch(() => {
    conversation.select(conversationId, ticketId);
    // The page's address and a form that was just filled in belong to the next conversation, not to an earlier one.
    if (conversationId !== shared.id) conversation.update({ isDescribed: true });
  });
}

/** @param {{session: Session, rows: tickets.CustomerTicket[], rowsFirst?: number, onOpen: () => void}} props */
export function List({ session, rows, rowsFirst = ROWS_FIRST, onOpen }) {
  const [showsAll, setShowsAll] = useState(false);
  const { conversation, outbox } = session;
  // An unsent message goes to the ticket that is current when its turn comes.
  const isSending = outbox.entries.value.some((entry) => !entry.isStored);
  useLayoutEffect(() => {
    const chat = interrupted.get(conversation);
    interrupted.delete(conversation);
    if (chat && !conversation.id.peek() && !isSending) conversation.shared.value = chat;
  }, []);
  /** @param {tickets.CustomerTicket} ticket */
  function row(ticket) {
    const [status, tone] = ticket.unread ? /** @type {const} */ (["newReply", "accent"]) : statusOf(ticket);
    const detail = ticket.preview === ticket.subject ? "" : ticket.preview;
    function open() {
      select(session, ticket);
      onOpen();
    }
    return html`<button type="button" key=${ticket.ticketId} class="row option" onClick=${open}
      disabled=${isSending && ticket.ticketId !== conversation.ticketId.value}>
      <span class="grow">
        <b class="clip">${plain(ticket.subject)}</b> <span class="muted sm clip">${dateTime(ticket.updatedWallMs)}${detail && [" · ", plain(detail)]}</span>
      </span>
      <span class="badge ${tone}">${t(status)}</span>${icon("chevron-right")}
    </button>`;
  }
  return html`<div class="box my-tickets" role="group" aria-labelledby="my-tickets">
    <h2 id="my-tickets">${t("title")}</h2>
    ${rows.filter((ticket, at) => showsAll || at < rowsFirst || ticket.unread).map(row)}
    ${
      rows.length > rowsFirst &&
      html`<button type="button" class="unfold sm" aria-expanded=${showsAll} onClick=${() => setShowsAll(!showsAll)}>
        ${main(showsAll ? "showLess" : "showAll")}
      </button>`
    }
  </div>`;
}
