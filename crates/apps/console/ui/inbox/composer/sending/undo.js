// Takes back a mail during the seconds before it leaves, and restores its draft.

import { navigate } from "../../../app/router.js";
import { connection } from "../../../lib/api/connection.js";
import { focusRequest } from "../../agent/actions.js";
import { t } from "../../messages.js";
import { isOpenItem, itemPath } from "../../paths.js";
import { restoreDraft } from "../../thread/saved.js";
import { write } from "../../ticket/data.js";
import { offerUndo, undoStatus } from "../../undo.js";

/** @typedef {Pick<import("./outbox.js").Entry, "text" | "html" | "files" | "envelope">} Draft */

/**
 * This page's mails that can still be undone. `hasStatus` is true while the status that was set with one is the latest change.
 * @type {{ticketId: string, entry: tickets.TicketEntry, draft: Draft, hasStatus: () => boolean}[]}
 */
let undoable = [];

/** Returns the recipients and the subject of a mail that was sent. @param {tickets.MailHeaders} mail */
export function envelopeOf({ to, cc, bcc, subject }) {
  const addresses = (/** @type {tickets.Mailbox[]} */ mailboxes) => mailboxes.map(({ address }) => address);
  return { to: addresses(to), cc: addresses(cc), bcc: addresses(bcc), subject };
}

/** Cancels a mail, and opens its ticket with its draft. Of a mail from another page, only the text returns. @param {string} ticketId @param {tickets.TicketEntry} entry */
export async function undoMail(ticketId, { sequence, text, attachments: files, mail }) {
  const own = undoable.find((sent) => sent.ticketId === ticketId && sent.entry.sequence === sequence);
  const draft = own?.draft ?? { text, files, envelope: mail && envelopeOf(mail) };
  // Taking back the status cancels the mail too.
  const restored = own?.hasStatus() ? await undoStatus([ticketId]) : [];
  if (restored.length === 0)
    await write("TicketService/CancelReply", { ticketId, sequence }).catch((error) => {
      if (error.reason === "NOT_ALLOWED") error.message = t("tooLateToUndo");
      throw error;
    });
  undoable = undoable.filter((sent) => sent !== own);
  restoreDraft(ticketId, "reply", draft);
  if (!isOpenItem(ticketId)) navigate(itemPath(ticketId));
  focusRequest.value = { id: ticketId, mode: "reply" };
}

/**
 * Offers to undo a mail for as long as the cluster holds it back.
 * @param {string} ticketId @param {tickets.TicketEntry} entry @param {Draft} draft @param {boolean} setsStatus
 */
export function offerMailUndo(ticketId, entry, draft, setsStatus) {
  const durationMs = Number(entry.delivery?.undoUntilWallMs ?? 0) - connection.now();
  if (durationMs <= 0) return;
  const options = { durationMs, tone: /** @type {const} */ ("accent") };
  const isOffered = offerUndo([ticketId], t("mailLeavesSoon"), () => undoMail(ticketId, entry), options);
  const sent = { ticketId, entry, draft, hasStatus: () => setsStatus && isOffered() };
  undoable = [...undoable, sent];
  setTimeout(() => (undoable = undoable.filter((other) => other !== sent)), durationMs);
}
