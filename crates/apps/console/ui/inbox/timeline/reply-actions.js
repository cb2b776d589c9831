// What can still be done about a reply: undo it, cancel it while it is held, or send it again after it has failed.

import { t as common } from "../../components/messages.js";
import { toastError } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useAction } from "../../lib/hooks.js";
import { html, useEffect, useState } from "../../lib/preact.js";
import { enqueue } from "../composer/sending/outbox.js";
import { envelopeOf, undoMail } from "../composer/sending/undo.js";
import { t } from "../messages.js";
import { write } from "../ticket/data.js";

/** @param {string} ticketId @param {tickets.TicketEntry} entry */
async function sendAgain(ticketId, entry) {
  const { sequence, text, attachments: files, mail } = entry;
  const body = mail && (await connection.call("TicketService/GetTicketMail", { ticketId, sequence }));
  const envelope = mail && envelopeOf(mail);
  const request = {
    text: body?.html ? "" : text,
    attachmentIds: files.map(({ id }) => id),
    mail: envelope && { ...envelope, html: body?.html },
  };
  enqueue({ id: ticketId, requestId: newId(), mode: "reply", text, files, envelope, request });
}

/** @param {{ticket: tickets.Ticket, entry: tickets.TicketEntry, canReply: boolean}} props */
export function ReplyActions({ ticket: { ticketId }, entry, canReply }) {
  const action = useAction();
  const [isResent, setResent] = useState(false);
  const [, setExpired] = useState(false);
  const state = entry.delivery?.state;
  const undoLeftMs = state === "REPLY_STATE_QUEUED" ? Number(entry.delivery?.undoUntilWallMs) - connection.now() : 0;
  useEffect(() => {
    const timer = undoLeftMs > 0 ? setTimeout(() => setExpired(true), undoLeftMs + 50) : undefined;
    return () => clearTimeout(timer);
  }, [undoLeftMs > 0]);
  /** @param {string} label @param {() => Promise<unknown>} step */
  const button = (label, step) => html`<button type="button" class="btn small reply-action" aria-busy=${action.busy}
    onClick=${() => action.run(() => step().catch(toastError))}>${label}</button>`;
  // The outbox knows only the original of a merged ticket's reply.
  if (entry.copiedFrom && state !== "REPLY_STATE_FAILED") return null;
  if (undoLeftMs > 0) return button(t("undo"), () => undoMail(ticketId, entry));
  if (state === "REPLY_STATE_HELD")
    return button(common("cancel"), () => write("TicketService/CancelReply", { ticketId, sequence: entry.sequence }));
  const mayResend = state === "REPLY_STATE_FAILED" && entry.actorKind === "ACTOR_KIND_STAFF" && entry.public;
  if (!mayResend || !canReply || isResent) return null;
  return button(t("sendAgain"), () => sendAgain(ticketId, entry).then(() => setResent(true)));
}
