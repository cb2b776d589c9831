// The CSV file of a list of tickets.

import { readAllRows, toSheet } from "../../components/export.js";
import { connection } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { queueName } from "../../lib/names.js";
import { channelName } from "../channels/channels.js";
import { customerOf, label } from "../ticket/labels.js";
import { t } from "../ticket/messages.js";
import { PAGE_SIZE_MAX } from "./listing.js";
import { comparing, conditionsOf } from "./model.js";

/** @param {Omit<import("./model.js").Selection, "limit">} wanted */
export async function loadSheet({ viewId, filter, order, isSearch }) {
  // Only the order by creation reaches every ticket.
  /** @type {Input<tickets.ListTicketsRequest>} */
  const request = {
    viewId,
    filter: { query: filter.query, conditions: conditionsOf(filter) },
    pageSize: PAGE_SIZE_MAX,
    order: "TICKET_ORDER_CREATED",
  };
  const all = await readAllRows(
    (pageToken) => connection.call("TicketService/ListTickets", { ...request, pageToken }),
    (page) => page.tickets,
  );
  if (!isSearch) all.rows.sort(comparing(order));
  return toTicketSheet(all);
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
