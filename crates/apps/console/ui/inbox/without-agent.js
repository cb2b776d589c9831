// Alerts supervisors to the tickets that no agent can see.

import { icon } from "../components/icon.js";
import { plain } from "../components/text/text.js";
import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { queueName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t } from "./channels/channel-messages.js";
import { viewPath } from "./paths.js";

const INTERVAL_MS = 60_000;

/** Links to the tickets of each queue. @param {{counts?: Record<string, number>}} props */
export function WithoutAgentBanner({ counts = {} }) {
  const queues = Object.entries(counts);
  if (queues.length === 0) return null;

  const count = queues.reduce((sum, [, tickets]) => sum + tickets, 0);
  const link = (/** @type {[string, number]} */ [queue, tickets]) =>
    html` <a class="link" href="${viewPath("unassigned")}?${new URLSearchParams({ queue })}">${plain(queue ? queueName(queue) : t("noQueue"))} (${tickets})</a>`;
  return html`<div class="banner warn without-agent" role="status">${icon("triangle-alert")}
    <p class="grow wrap"><strong>${t("withoutAgent", { count })}</strong> ${t("withoutAgentText")}${queues.map(link)}</p>
  </div>`;
}

export function WithoutAgent() {
  const { data } = useQuery(
    (signal) => connection.call("TicketService/GetTicketBacklog", {}, { signal }),
    [],
    INTERVAL_MS,
  );
  return html`<${WithoutAgentBanner} counts=${data?.withoutAgent} />`;
}
