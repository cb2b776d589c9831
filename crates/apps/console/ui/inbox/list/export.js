// The CSV file of a list of tickets.

import { EXPORT_ROWS_MAX, checkExportable, toSheet } from "../../components/export.js";
import { dateTime } from "../../lib/format.js";
import { queueName } from "../../lib/names.js";
import { channelName } from "../channels.js";
import { customerOf, label } from "../ticket/labels.js";
import { t } from "../ticket/messages.js";
import { load } from "./listing.js";

/** @param {Omit<import("./model.js").Selection, "limit">} wanted */
export async function loadSheet(wanted) {
  const { tickets: rows, hasMore, missingCells } = await load({ ...wanted, limit: EXPORT_ROWS_MAX });
  checkExportable(hasMore ? Infinity : rows.length);
  return toTicketSheet({ rows, missingCells });
}

/** @param {import("../../components/export.js").AllRows<tickets.Ticket>} all */
export function toTicketSheet(all) {
  return toSheet(
    [
      [t("ticketNumber"), (ticket) => ticket.ticketId],
      [t("subject"), (ticket) => ticket.subject],
      [t("customer"), customerOf],
      [t("status"), (ticket) => label(ticket.status)],
      [t("priority"), (ticket) => label(ticket.priority)],
      [t("assignee"), (ticket) => ticket.assigneeName || ticket.assignee],
      [t("queue"), (ticket) => queueName(ticket.queue)],
      [t("channel"), (ticket) => ticket.channelName || channelName(ticket.account)],
      [t("tags"), (ticket) => ticket.tags.join(", ")],
      [t("created"), (ticket) => dateTime(ticket.createdWallMs)],
      [t("lastUpdate"), (ticket) => dateTime(ticket.updatedWallMs)],
      [label("TICKET_STATUS_RESOLVED"), (ticket) => dateTime(ticket.resolvedWallMs)],
    ],
    all,
  );
}
