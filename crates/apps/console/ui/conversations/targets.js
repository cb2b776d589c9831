// The fields that choose where a conversation goes. They are named after the fields of a transfer request.

import { Checkbox, Field } from "../components/field.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { connection } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {{value: string, label: string, status: string, tone: string}} Target */
/** @typedef {{conversation: api.ConversationSummary}} Props */

/** @param {{query?: string, queue?: string}} request */
function useDirectory(request) {
  return useQuery((signal) => connection.call("DeskService/GetDirectory", request, { signal }), [request]);
}

/**
 * A required choice among the directory's entries.
 * @param {{
 *   name: string, label: string, directory: ReturnType<typeof useDirectory>, targets: (directory: desk.GetDirectoryResponse) => Target[],
 * }} props
 */
function Choices({ name, label, directory, targets }) {
  /** @param {Target} target */
  const choice = ({ value, label, status, tone }) => html`<label key=${value} class="checkbox">
    <input type="radio" name=${name} value=${value} required />
    <span class="grow clip medium">${plain(label)}</span><span class="badge ${tone}">${status}</span>
  </label>`;
  return html`<div class="targets" role="radiogroup" aria-label=${label}>
      ${whenLoaded(directory, (data) => (targets(data).length > 0 ? targets(data).map(choice) : html`<p class="muted">${t("noTargets")}</p>`))}
    </div>
    <${PartialBanner} cells=${directory.data?.missingCells ?? []} />`;
}

/** @param {Props} props */
export function AgentFields({ conversation }) {
  const [query, setQuery] = useState("");
  const directory = useDirectory({ query, queue: conversation.queue });
  /** @param {desk.GetDirectoryResponse} data */
  const targets = ({ colleagues }) => colleagues.filter(({ agent }) => agent && agent !== conversation.agent).map((colleague) => ({
    value: colleague.agent,
    label: `${colleague.displayName || colleague.agent} · ${connection.siteName(colleague.site)}`,
    status: t(colleague.available ? "available" : colleague.online ? "busy" : "offline"),
    tone: colleague.available ? "ok" : colleague.online ? "warn" : "",
  }));
  return html`<${Field} label=${t("findAgent")} type="search" maxlength="64" autocomplete="off"
      onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => setQuery(event.currentTarget.value.trim())} />
    <${Choices} name="toAgent" label=${t("agent")} directory=${directory} targets=${targets} />
    <${Checkbox} name="wait" label=${t("waitForAgent")} />`;
}

/** @param {Props} props */
function QueueFields({ conversation }) {
  /** @param {desk.GetDirectoryResponse} data */
  const targets = ({ queues }) => queues.filter(({ queue }) => queue !== conversation.queue).map(({ queue, open, waiting, agentsReady }) => ({
    value: queue,
    label: queue,
    status: open ? t("queueLoad", { waiting, ready: agentsReady }) : t("queueClosed"),
    tone: !open ? "warn" : agentsReady > 0 ? "ok" : "",
  }));
  return html`<${Choices} name="toQueue" label=${t("queue")} directory=${useDirectory({})} targets=${targets} />
    <${Checkbox} name="wait" label=${t("waitForQueue")} />`;
}

/** @param {Props} props */
function SiteFields({ conversation }) {
  /** @param {desk.GetDirectoryResponse} data */
  const targets = ({ sites }) => sites.map(({ site, name, agentsAvailable }) => ({
    value: site,
    label: name || site,
    status: t("siteLoad", { count: agentsAvailable }),
    tone: agentsAvailable > 0 ? "ok" : "",
  }));
  return html`<${Choices} name="toSite" label=${t("site")} directory=${useDirectory({ queue: conversation.queue })} targets=${targets} />`;
}

const KINDS = { queue: QueueFields, agent: AgentFields, site: SiteFields };

/** @param {Props} props */
export function TransferFields({ conversation }) {
  const [kind, setKind] = useState(/** @type {keyof typeof KINDS} */ ("queue"));
  return html`<div class="row"><div class="segments" role="group" aria-label=${t("transferTo")}>
      ${/** @type {(keyof typeof KINDS)[]} */ (Object.keys(KINDS)).map((name) => html`<button type="button" key=${name}
        aria-pressed=${name === kind} onClick=${() => setKind(name)}>${t(name)}</button>`)}
    </div></div>
    <${KINDS[kind]} conversation=${conversation} />`;
}
