// The CSV file of a list of conversations.

import { toSheet } from "../../components/export.js";
import { channelName } from "../channels/channels.js";
import { dateTime } from "../../lib/format.js";
import { agentName, queueName, siteName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { t } from "./messages.js";
import { StateBadge, customerName } from "./summary.js";

/** @param {import("../../components/export.js").AllRows<api.ConversationSummary>} all */
export function conversationSheet(all) {
  return toSheet(
    [
      [t("customer"), customerName],
      [t("status"), (row) => html`<${StateBadge} conversation=${row} />`],
      [t("agent"), (row) => agentName(row.agent)],
      [t("queue"), (row) => queueName(row.queue)],
      [t("channelColumn"), (row) => channelName(row.account)],
      [t("site"), (row) => siteName(row.site)],
      [t("opened"), (row) => dateTime(row.openedWallMs)],
      [t("ended"), (row) => dateTime(row.endedWallMs)],
      [t("rating"), (row) => String(row.score || "")],
      [t("reference"), (row) => row.conversationId],
    ],
    all,
  );
}
