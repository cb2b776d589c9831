// The wallboard: key figures with their trends, sites, queues, agents and alerts.

import { ErrorBanner, PartialBanner, whenLoaded } from "../components/states.js";
import { useActiveIncidents } from "../incidents/data.js";
import { WithoutAgentBanner } from "../inbox/without-agent.js";
import { connection } from "../lib/api/connection.js";
import { html, useState } from "../lib/preact.js";
import { Agents } from "./agents.js";
import { Alerts } from "./alerts.js";
import { Backlog } from "./backlog.js";
import { ChannelRow, outageAlerts } from "./channels.js";
import { currentPeriod, currentScope, useBacklog, useBoard, useChannels, useStats, useTrend } from "./data.js";
import { figuresOf } from "./metrics.js";
import { Queues } from "./queues.js";
import { OutageBanners, Sites } from "./sites.js";
import { ThresholdsDialog } from "./thresholds.js";
import { Tiles, TrendDialog } from "./tiles.js";
import { Toolbar, scopeName, useWallZoom } from "./toolbar.js";

/** Returns the figures and thresholds of a scope. A queue has its own service level target.
 * @param {import("./data.js").Scope} scope @param {wallboard.GetWallboardResponse} board @param {api.RealtimeStats} [stats]
 */
function tileData({ site, queue }, board, stats) {
  const target = stats?.queues.find((view) => view.queue === queue)?.acceptedInTime?.targetBasisPoints;
  return {
    figures: site ? figuresOf(board.sites, site) : queue ? figuresOf(board.queues, queue) : board.total,
    thresholds: { ...board.thresholds, serviceLevelBasisPoints: target ?? board.thresholds?.serviceLevelBasisPoints },
    wallMs: Number(board.wallMs),
    fromWallMs: Number(board.fromWallMs),
    isQueue: !!queue,
    lacksCells: board.missingCells.length > 0,
    lacksHistory: board.missingSites.length > 0,
  };
}

/** @param {{board: wallboard.GetWallboardResponse, stats?: api.RealtimeStats, backlog?: tickets.GetTicketBacklogResponse}} props */
function Banners({ board, stats, backlog }) {
  return html`<${OutageBanners} sites=${stats?.sites ?? []} board=${board} />
    <${WithoutAgentBanner} counts=${backlog?.withoutAgent} />
    <${PartialBanner} cells=${[...new Set([...board.missingCells, ...(backlog?.missingCells ?? []), ...board.missingSites])]} />`;
}

export function Screen() {
  const scope = currentScope();
  const [query, stats, trend, zoom] = [useBoard(), useStats(), useTrend(scope, currentPeriod()), useWallZoom()];
  const [channels, incidents] = [useChannels(), useActiveIncidents()];
  const backlog = useBacklog(scope);
  const outages = outageAlerts(channels.data?.channels, incidents.data);
  const [dialog, setDialog] = useState(/** @type {"trend" | "thresholds" | undefined} */ (undefined));
  const board = query.data;
  const isStale = connection.reconnecting.value || !!query.error;
  const close = () => setDialog(undefined);
  return html`<main class="page wallboard ${zoom ? "wall" : ""}" style=${{ zoom: String(zoom ?? 1) }}>
    <${Toolbar} board=${board} isStale=${isStale} onTrendTable=${() => setDialog("trend")} />
    <div class="content">
      ${board && html`<${ErrorBanner} error=${query.error ?? backlog.error ?? trend.error ?? channels.error ?? incidents.error} /><${Banners} board=${board} stats=${stats} backlog=${backlog.data} />`}
      <div class="strips">
        <${Backlog} backlog=${backlog.data?.backlog} scope=${scope} isStale=${isStale || !!backlog.error} />
        <${ChannelRow} channels=${channels.data?.channels} isStale=${isStale || !!channels.error} />
      </div>
      <div class="panels ${isStale ? "stale" : ""}">
        <div class="headline">${whenLoaded(query, (data) => html`<${Tiles} ...${tileData(scope, data, stats)} trend=${trend.data} />`)}</div>
        <${Sites} sites=${stats?.sites} board=${board} />
        <${Queues} views=${stats?.queues} board=${board} trend=${trend.data} />
        <${Agents} />
        <${Alerts} alerts=${board?.alerts} outages=${outages} onThresholds=${() => setDialog("thresholds")} />
      </div>
    </div>
    ${dialog === "trend" && html`<${TrendDialog} trend=${trend} scopeName=${scopeName(scope)} onClose=${close} />`}
    ${dialog === "thresholds" && html`<${ThresholdsDialog} onClose=${close} />`}
  </main>`;
}
