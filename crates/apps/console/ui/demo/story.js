// The stages of a channel failover, each checked off when the cluster reports it.

import { icon } from "../components/icon.js";
import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { language } from "../lib/i18n.js";
import { html } from "../lib/preact.js";
import { ELSEWHERE } from "./drill.js";
import { PageLink, SignInLink } from "./links.js";
import { t } from "./messages.js";
import { IDENTITIES, findTicket } from "./simulation.js";

/** @param {AbortSignal} signal */
async function loadStages(signal) {
  const ticket = await findTicket(signal);
  if (!ticket) return undefined;
  const options = { ...ELSEWHERE, signal };
  const [{ changes }, { notices }] = await Promise.all([
    connection.call("DeliveryService/GetDelivery", { ticketId: ticket.ticketId }, options),
    connection.call("IncidentService/GetStatusPage", {}, options),
  ]);
  const hasMoved = changes.some(({ cause }) => cause === "ROUTE_CHANGE_CAUSE_FAILOVER");
  return {
    agent: ticket.assigneeName.split(" ")[0],
    hasMoved,
    hasNotice: notices.some(({ downChannel, resolvedWallMs }) => downChannel && (hasMoved || !Number(resolvedWallMs))),
    isBack: hasMoved && changes.at(-1)?.to?.account === IDENTITIES.messenger.account,
  };
}

/** @param {{isDone?: boolean, text: string, children?: import("../lib/preact.js").Children}} props */
function Stage({ isDone, text, children }) {
  return html`<li class="row top ${isDone ? "done" : ""}">
    ${icon(isDone ? "circle-check" : "clock")}
    <p><span aria-atomic="true">${isDone && html`<span class="sr">${t("done")} </span>`}${text}</span> ${children}</p>
  </li>`;
}

export function Story() {
  const stages = useQuery(loadStages, [], 1_000).data;
  const name = stages?.agent ?? "";
  return html`<ol class="story" aria-label=${t("story")} aria-live="polite">
    <${Stage} isDone=${!!stages} text=${t("storyWritten")} />
    <${Stage} isDone=${!!name} text=${t(name ? "storyAccepted" : "storyWaiting", { name })}>
      ${!name && html`<${SignInLink} user="mia" next="/inbox" class="link">${t("signInAs", { name: "Mia" })}<//>`}
    <//>
    <${Stage} isDone=${stages?.hasMoved} text=${t(name ? "storyMovedWith" : "storyMoved", { name })} />
    <${Stage} isDone=${stages?.hasNotice} text=${t("storyNotice")}><${PageLink} path="/status?lang=${language.value}" class="link">${t("statusPage")}<//><//>
    <${Stage} isDone=${stages?.isBack} text=${t(stages?.isBack ? "storyBack" : "storyBackIf")} />
  </ol>`;
}
