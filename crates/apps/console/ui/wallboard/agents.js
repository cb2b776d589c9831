// The agents: how many are in each state, and a filtered list with the supervisor's actions.

import { navigate, route, setQuery } from "../app/router.js";
import { chatLoad } from "../components/chat-load.js";
import { ExportButton, toSheet } from "../components/export.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../components/states.js";
import { Avatar, plain } from "../components/text/text.js";
import { t as phone } from "../inbox/voice/messages.js";
import { connection } from "../lib/api/connection.js";
import { number } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { siteName, teamName } from "../lib/names.js";
import { html, useLayoutEffect, useState } from "../lib/preact.js";
import { SignOutDialog, SkillsDialog, StatusDialog, reasonLabel } from "./agent-dialogs.js";
import { STATES, STATE_TONES, inState, matching, nameOf, stateOf } from "./agent-state.js";
import { useAgents, useAgentsOnCalls } from "./data.js";
import { t } from "./messages.js";
import { useSteadyRows } from "./steady.js";

/** @typedef {import("./agent-state.js").AgentFilter} AgentFilter */
/** @typedef {{dialog: typeof StatusDialog, agent: api.AgentSummary}} Action */

/** The number of rows on a page, which keeps an update cheap with thousands of agents. */
const PAGE_SIZE = 50;

/** @returns {AgentFilter} */
function currentFilter() {
  const read = (/** @type {string} */ name) => route.value.query.get(name) ?? "";
  return { site: read("site"), team: read("team"), state: read("state"), search: read("search") };
}

/** @param {{agents: api.AgentSummary[], filter: AgentFilter}} props */
function Filters({ agents, filter }) {
  /** @param {keyof AgentFilter} name */
  const bind = (name) => ({
    value: filter[name],
    onInput: (/** @type {{currentTarget: HTMLInputElement}} */ event) =>
      setQuery({ [name]: event.currentTarget.value }),
  });
  const known = (/** @type {"site" | "team"} */ name) =>
    [...new Set([filter[name], ...agents.map((agent) => agent[name])])].filter(Boolean).sort();
  /** @param {"site" | "team" | "state"} name @param {string} all @param {string[][]} options */
  const select = (name, all, options) => html`<span class="input"><select aria-label=${t(name)} ...${bind(name)}>
    <option value="">${all}</option>${options.map(([value, label]) => html`<option key=${value} value=${value}>${label}</option>`)}
  </select></span>`;
  return html`<div class="filters row end control">
    <span class="input">${icon("search", "s")}<input type="search" aria-label=${t("findAgent")} placeholder=${t("findAgent")} maxlength="128" ...${bind("search")} /></span>
    ${select(
      "site",
      t("allSites"),
      known("site").map((site) => [site, siteName(site)]),
    )}
    ${select(
      "team",
      t("allTeams"),
      known("team").map((team) => [team, teamName(team)]),
    )}
    ${select(
      "state",
      t("signedIn"),
      STATES.map((state) => [state, t(state)]),
    )}
  </div>`;
}

/** @param {{agents: api.AgentSummary[]}} props */
function StateBar({ agents }) {
  const byState = Map.groupBy(agents, stateOf);
  const counts = STATES.toReversed()
    .filter((state) => state !== "offline")
    .map((state) => ({ state, count: byState.get(state)?.length ?? 0 }));
  return html`<div class="states">
    <div class="stack">${counts.map(({ state, count }) => count > 0 && html`<span class=${STATE_TONES[state]} style=${{ flexGrow: String(count) }} />`)}</div>
    <ul class="legend">
      ${counts.map(({ state, count }) => html`<li><span class="dot ${STATE_TONES[state]}" />${t(state)} <b class="num">${number(count)}</b></li>`)}
    </ul>
  </div>`;
}

/** @param {{agent: api.AgentSummary, isOnCall: boolean, reasons: desk.Choice[], onAction: (action: Action) => void}} props */
function Row({ agent, isOnCall, reasons, onAction }) {
  const [state, name] = [stateOf(agent), nameOf(agent)];
  const link = `/inbox/live?agent=${encodeURIComponent(agent.agent)}`;
  const share = Math.min(100, Math.round((100 * agent.usedUnits) / Math.max(1, agent.capacity)));
  const load = chatLoad(agent);
  const isSignedIn = state !== "offline";
  /** @type {import("../components/menu.js").MenuItems} */
  const items = [
    { label: t("viewConversations"), icon: "messages-square", onSelect: () => navigate(link) },
    isSignedIn && {
      label: t("changeStatus"),
      icon: "user-check",
      onSelect: () => onAction({ dialog: StatusDialog, agent }),
    },
    isSignedIn && {
      label: t("changeSkills"),
      icon: "sliders-horizontal",
      onSelect: () => onAction({ dialog: SkillsDialog, agent }),
    },
    isSignedIn && { label: t("signOut"), icon: "log-out", onSelect: () => onAction({ dialog: SignOutDialog, agent }) },
  ];
  return html`<tr>
    <th scope="row"><span class="row"><${Avatar} name=${name} size="s" /><a class="medium clip name" href=${link}>${plain(name)}</a></span></th>
    <td class="muted"><span class="clip name">${plain(siteName(agent.site))}</span></td>
    <td class="muted"><span class="clip name">${plain(teamName(agent.team))}</span></td>
    <td><span class="row">
      <span class="dot ${STATE_TONES[state]}" />${t(state)}
      ${isOnCall && html`<span class="badge ok">${icon("phone")}${phone("onCall")}</span>`}
      ${state === "notReady" && agent.status?.reason && html`<span class="muted clip name">${plain(reasonLabel(agent.status.reason, reasons))}</span>`}
    </span></td>
    <td class="n">
      <a class="link conversation-count" href=${link} title=${t("viewConversations")}>${number(agent.conversations)}</a>
    </td>
    <td><span class="row"><span class="meter blue load" style=${{ "--value": `${share}%` }} /><span class="muted num clip">${load}</span></span></td>
    <td class="action"><${Menu} class="btn small square ghost" label=${t("agentActions", { name })} items=${items}>${icon("ellipsis")}<//></td>
  </tr>`;
}

/**
 * A new `filterKey` returns to the top of the first page. Unlike a `key`, it keeps the elements of rows that still match.
 * @param {{
 *   all: api.AgentSummary[], listed: api.AgentSummary[], filterKey: string, reasons: desk.Choice[], onAction: (action: Action) => void,
 *   onCalls?: Set<string>,
 * }} props
 */
function Table({ all, listed, filterKey, reasons, onAction, onCalls }) {
  const [wantedPage, setPage] = useState(0);
  const { rows, container } = useSteadyRows(listed, (agent) => agent.agent, filterKey);
  useLayoutEffect(() => {
    setPage(0);
    container.ref.current?.scrollTo(0, 0);
  }, [filterKey]);
  const lastPage = Math.max(0, Math.ceil(rows.length / PAGE_SIZE) - 1);
  const page = Math.min(wantedPage, lastPage);
  const shown = rows.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE);
  /** @param {(typeof rows)[number]} entry */
  const latest = ({ key, row, isGone }) => (isGone && all.find(({ agent }) => agent === key)) || row;
  /** @param {"previousPage" | "nextPage"} label @param {number} to */
  const turn = (
    label,
    to,
  ) => html`<button type="button" class="btn small square" aria-label=${t(label)} disabled=${to < 0 || to > lastPage}
    onClick=${() => {
      setPage(to);
      container.ref.current?.scrollTo(0, 0);
    }}>${icon(to < page ? "chevron-left" : "chevron-right")}</button>`;
  if (rows.length === 0) return html`<${NoAgents} />`;
  return html`<div class="scroll control" ...${container}><table class="table">
      <thead><tr>
        <th>${t("agent")}</th><th>${t("site")}</th><th>${t("team")}</th><th>${t("state")}</th><th class="n">${t("conversations")}</th>
        <th>${t("load")}</th><th><span class="sr">${t("actions")}</span></th>
      </tr></thead>
      <tbody>${shown.map((entry) => html`<${Row} key=${entry.key} agent=${latest(entry)} isOnCall=${!!onCalls?.has(entry.key)} reasons=${reasons} onAction=${onAction} />`)}</tbody>
    </table></div>
    ${
      lastPage > 0 &&
      html`<footer class="control">
        <span class="muted grow num">${t("pageRange", { first: page * PAGE_SIZE + 1, last: page * PAGE_SIZE + shown.length, total: rows.length })}</span>
        ${turn("previousPage", page - 1)}${turn("nextPage", page + 1)}
      </footer>`
    }`;
}

/** @param {api.AgentSummary[]} rows @param {string[]} [missingCells] */
function agentSheet(rows, missingCells) {
  return toSheet(
    [
      [t("agent"), nameOf],
      [t("site"), (agent) => siteName(agent.site)],
      [t("team"), (agent) => teamName(agent.team)],
      [t("state"), (agent) => t(stateOf(agent))],
      [t("conversations"), (agent) => number(agent.conversations)],
      [t("load"), chatLoad],
    ],
    { rows, missingCells },
  );
}

function NoAgents() {
  const isFiltered = Object.values(currentFilter()).some(Boolean);
  const query = { site: "", team: "", search: "", state: isFiltered ? "" : "offline" };
  return html`<div class="scroll control"><${Empty} icon="users" tone="neutral" title=${t(isFiltered ? "noMatches" : "noAgents")}>
    <button type="button" class="btn" onClick=${() => setQuery(query)}>${t(isFiltered ? "clearFilters" : "showOffline")}</button>
  <//></div>`;
}

export function Agents() {
  const [query, onCalls] = [useAgents(), useAgentsOnCalls()];
  const settings = useQuery((signal) => connection.call("DeskService/GetDeskSettings", {}, { signal }), []);
  const [action, setAction] = useState(/** @type {Action | undefined} */ (undefined));
  const [filter, all, reasons] = [
    currentFilter(),
    query.data?.agents ?? [],
    settings.data?.settings?.notReadyReasons ?? [],
  ];
  const matches = matching(all, filter);
  const count = matches.filter((agent) => stateOf(agent) !== "offline").length;
  return html`<section class="card agents" aria-label=${t("agents")}>
    <header>
      <h2>${t("agents")}</h2><span class="muted sm clip">${query.data && t("signedInCount", { count, total: matches.length })}</span>
      <${Filters} agents=${all} filter=${filter} />
      <${ExportButton} class="control" name=${t("agents")} load=${() => agentSheet(inState(matches, filter.state), query.data?.missingCells)} />
    </header>
    ${whenLoaded(
      query,
      ({ missingCells }) => html`
        <${ErrorBanner} error=${query.error ?? onCalls.error} /><${PartialBanner} cells=${missingCells} />
        <${StateBar} agents=${matches} />
        <${Table} filterKey=${JSON.stringify(filter)} all=${all} listed=${inState(matches, filter.state)} reasons=${reasons} onAction=${setAction}
          onCalls=${onCalls.data} />`,
    )}
    ${
      action &&
      html`<${action.dialog} agent=${action.agent} agents=${all} reasons=${reasons} onClose=${() => {
        setAction(undefined);
        query.reload();
      }} />`
    }
  </section>`;
}
