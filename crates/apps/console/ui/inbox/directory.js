// Choosing a colleague, a queue or a site.

import { Field } from "../components/forms/field.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { connection, sleep } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { queueName, siteName, teamName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { SEARCH_DELAY_MS } from "./composer/suggestions.js";

/** @typedef {{id: string, name: string, detail: string, state: string, isAvailable: boolean, colleague?: desk.Colleague}} Target */

/** @param {string} id @param {desk.Colleague} colleague @returns {Target} */
function colleagueTarget(id, colleague) {
  const { displayName, team, site, available, online, agent } = colleague;
  const role = colleague.role === "ROLE_SUPERVISOR" && t("supervisor");
  const detail = [role, teamName(team), site && siteName(site)].filter(Boolean).join(" · ");
  const state = agent ? t(available ? "available" : online ? "busy" : "offline") : "";
  return { id, name: displayName || id, detail, state, isAvailable: available, colleague };
}

/** @param {string} name @param {string} query */
const matches = (name, query) => name.toLowerCase().includes(query.toLowerCase());

/** The targets of each kind. The directory has already matched the colleagues against the query. */
const TARGETS = /** @satisfies {Record<string, (directory: desk.GetDirectoryResponse, query: string) => Target[]>} */ ({
  user: ({ colleagues }) =>
    colleagues.filter(({ user }) => user).map((colleague) => colleagueTarget(colleague.user, colleague)),
  agent: ({ colleagues }) =>
    colleagues.filter(({ agent }) => agent).map((colleague) => colleagueTarget(colleague.agent, colleague)),
  queue: ({ queues }, query) =>
    queues
      .filter(({ queue }) => matches(queueName(queue), query))
      .map(({ queue, waiting, agentsReady, open }) => ({
        id: queue,
        name: queueName(queue),
        detail: t("waitingCount", { count: waiting }),
        state: open ? t("readyCount", { count: agentsReady }) : t("queueClosed"),
        isAvailable: open && agentsReady > 0,
      })),
  site: ({ sites, colleagues }, query) =>
    sites
      .filter(({ site }) => matches(siteName(site), query))
      .map(({ site }) => {
        // The site's own count includes agents who cannot serve the queue.
        const count = colleagues.filter((colleague) => colleague.available && colleague.site === site).length;
        return {
          id: site,
          name: siteName(site),
          detail: "",
          state: t("availableCount", { count }),
          isAvailable: count > 0,
        };
      }),
});

/**
 * Rewords the refusal of a transfer to a site, which describes a single agent there.
 * @param {import("../lib/api/connect.js").ApiError} error @param {Target | undefined} site Undefined for any other target.
 */
export function explainedForSite(error, site) {
  if (site && error.reason.startsWith("AGENT_")) error.message = t("noneAtSite", { site: site.name });
  return error;
}

/**
 * A search field and the matching targets as radio buttons. The list is not refreshed, so that its rows hold still.
 * @param {{kind: keyof typeof TARGETS, queue?: string, selected?: Target, onSelect: (target: Target | undefined) => void}} props
 *   `queue` limits the agents, and those that a site counts, to those who can serve it.
 */
export function TargetPicker({ kind, queue = "", selected, onSelect }) {
  const [query, setQuery] = useState("");
  const search = kind === "user" || kind === "agent" ? query.trim() : "";
  const directory = useQuery(
    async (signal) => {
      if (search) await sleep(SEARCH_DELAY_MS, signal);
      return connection.call("DeskService/GetDirectory", { query: search, queue }, { signal });
    },
    [search, queue],
  );
  /** @param {Target} target */
  const option = (target) => html`<label key=${target.id} class="target">
    <input type="radio" name="target" checked=${target.id === selected?.id} onChange=${() => onSelect(target)} />
    <span class="clip medium">${plain(target.name)}</span> <span class="clip grow muted sm">${plain(target.detail)}</span>
    ${target.state && html` <span class="badge ${target.isAvailable ? "ok" : ""}">${target.state}</span>`}
  </label>`;
  /** @param {{currentTarget: HTMLInputElement}} event */
  function onSearch(event) {
    setQuery(event.currentTarget.value);
    onSelect(undefined);
  }
  return html`<${Field} label=${t("search")} type="search" maxlength="40" autocomplete="off" autofocus value=${query} onInput=${onSearch} />
    <div class="targets">
      ${whenLoaded(directory, (data) => {
        const targets = TARGETS[kind](data, query.trim());
        return html`<${PartialBanner} cells=${data.missingCells} />
          ${
            targets.length > 0
              ? html`<div role="radiogroup" aria-label=${t(kind === "user" ? "colleagues" : kind)}>${targets.map(option)}</div>`
              : html`<p class="none muted" role="status">${t("noMatches")}</p>`
          }`;
      })}
    </div>`;
}
