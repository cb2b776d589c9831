// Takes back a mail during the seconds before it leaves, and restores its draft.

import { navigate } from "../../app/router.js";
import { toast, toastError } from "../../components/toast.js";
import { connection } from "../../lib/connection.js";
import { signal } from "../../lib/preact.js";
import { focusRequest } from "../agent/actions.js";
import { t } from "../messages.js";
import { isOpenItem, itemPath } from "../paths.js";
import { addToDraft, setEnvelope } from "../saved.js";
import { write } from "../ticket/data.js";

/** @typedef {Pick<import("./outbox.js").Entry, "text" | "html" | "files" | "envelope">} Draft */

/** This page's mails that can still be undone, the newest last. */
const undoable = signal(/** @type {{ticketId: string, entry: tickets.TicketEntry, draft: Draft}[]} */ ([]));

/** Returns the recipients and the subject of a mail that was sent. @param {tickets.MailHeaders} mail */
export function envelopeOf({ to, cc, bcc, subject }) {
  const addresses = (/** @type {tickets.Mailbox[]} */ mailboxes) => mailboxes.map(({ address }) => address);
  return { to: addresses(to), cc: addresses(cc), bcc: addresses(bcc), subject };
}

/** Cancels a mail, and opens its ticket with its draft. Of a mail from another page, only the text returns. @param {string} ticketId @param {tickets.TicketEntry} entry */
export async function undoMail(ticketId, { sequence, text, attachments: files, mail }) {
  const own = undoable.value.find((sent) => sent.ticketId === ticketId && sent.entry.sequence === sequence);
  const draft = own?.draft ?? { text, files, envelope: mail && envelopeOf(mail) };
  await write("TicketService/CancelReply", { ticketId, sequence }).catch((error) => {
    if (error.reason === "NOT_ALLOWED") error.message = t("tooLateToUndo");
    throw error;
  });
  undoable.value = undoable.value.filter((sent) => sent !== own);
  addToDraft(ticketId, "reply", draft, "before");
  setEnvelope(ticketId, draft.envelope ?? null);
  if (!isOpenItem(ticketId)) navigate(itemPath(ticketId));
  focusRequest.value = { id: ticketId, mode: "reply" };
}

/** Offers to undo a mail for as long as the cluster holds it back. @param {string} ticketId @param {tickets.TicketEntry} entry @param {Draft} draft */
export function offerUndo(ticketId, entry, draft) {
  const durationMs = Number(entry.delivery?.undoUntilWallMs ?? 0) - connection.now();
  if (durationMs <= 0) return;
  const sent = { ticketId, entry, draft };
  undoable.value = [...undoable.value, sent];
  setTimeout(() => (undoable.value = undoable.value.filter((other) => other !== sent)), durationMs);
  const run = () => undoMail(ticketId, entry).catch(toastError);
  toast(t("mailLeavesSoon"), "accent", { label: t("undoSending"), run, durationMs });
}

/** Returns the action that undoes the newest mail, if there is one. */
export function undoAction() {
  const sent = undoable.value.at(-1);
  return (
    sent && { label: t("undoMail"), key: "z", onSelect: () => undoMail(sent.ticketId, sent.entry).catch(toastError) }
  );
}
