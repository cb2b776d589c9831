// The cluster screen: health, sites, Raft groups, maintenance, drills and upgrades.

import { icon } from "../components/icon.js";
import { ErrorBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { connection } from "../lib/api/connection.js";
import { number, time } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html, useEffect } from "../lib/preact.js";
import { t as backupText } from "../settings/backups/messages.js";
import { BackupSummary, PATH as BACKUPS_PATH, RestoredBanner, loadBackups } from "../settings/backups/state.js";
import { AddressesCard } from "./addresses.js";
import { ActionDialog, closeDialog } from "./dialogs.js";
import { DrillCard } from "./drill.js";
import { Groups } from "./groups.js";
import { sitesOf } from "./health.js";
import { JoinTokens } from "./join-tokens.js";
import { t } from "./messages.js";
import { NewSites } from "./new-sites.js";
import { Sites } from "./sites.js";
import { pollStatus, useStatus } from "./status.js";
import { Headline, Survivability, Warnings } from "./summary.js";
import { ChangeProfile, ClockBanner } from "./timing.js";
import { UpgradeCard } from "./upgrade.js";

/** @typedef {import("./health.js").Status} Status */

const BACKUPS_REFRESH_MS = 10_000;

/** Keeps following a drill while the user is on another screen. */
export function start() {
  void pollStatus();
}

/** @param {{status: Status, isStale: boolean}} props */
function Overview({ status, isStale }) {
  return html`<span class="badge ${isStale ? "warn" : "ok"}"><span class="dot" />${t(isStale ? "stale" : "live")}</span>
    <p class="clip muted sm">${t("siteCount", { count: sitesOf(status).length })} · ${t("nodeCount", { count: status.nodes.length })}</p>
    <time class="end muted sm">${time(status.wallMs, { second: "2-digit", timeZoneName: "short" })}</time>`;
}

/** @param {{status: Status}} props */
function Facts({ status }) {
  const facts = [
    [t("name"), status.cluster],
    [t("profile"), status.profile],
    [t("routingVersion"), number(status.routingConfigVersion)],
    [t("answeredBy"), status.answeredBy],
  ];
  return html`<section class="card" aria-labelledby="cluster-facts">
    <header><h2 id="cluster-facts">${t("details")}</h2><${ChangeProfile} status=${status} /></header>
    <dl class="body facts sm">${facts.map(([label, value = ""]) => html`<dt>${label}</dt><dd class="clip">${plain(value)}</dd>`)}</dl>
    <footer class="soft">${t("roundTripNote", { node: status.answeredBy })}</footer>
  </section>`;
}

export function Screen() {
  const query = useStatus();
  const backups = useQuery(loadBackups, [], BACKUPS_REFRESH_MS);
  const isStale = !!query.error || connection.reconnecting.value;
  useEffect(() => closeDialog, []);
  return html`<main class="page cluster">
    <header class="bar"><h1>${t("cluster")}</h1>${query.data && html`<${Overview} status=${query.data} isStale=${isStale} />`}</header>
    ${whenLoaded(
      query,
      (status) => html`<div class="content">
        <div class="column">
          <${ErrorBanner} error=${query.error} /><${RestoredBanner} query=${backups} /><${ClockBanner} status=${status} />
          <${Headline} status=${status} /><${Sites} status=${status} /><${NewSites} /><${JoinTokens} />
          <${Groups} status=${status} /><${DrillCard} status=${status} />
        </div>
        <div class="column aside">
          <${Survivability} status=${status} /><${Warnings} status=${status} />
          ${
            backups.data &&
            html`<${BackupSummary} data=${backups.data}>
              <a class="btn small square" href=${BACKUPS_PATH} aria-label=${backupText("open")} title=${backupText("open")}>${icon("chevron-right")}</a>
            <//>`
          }
          <${UpgradeCard} /><${AddressesCard} /><${Facts} status=${status} />
        </div>
      </div>
      <${ActionDialog} status=${status} />`,
    )}
  </main>`;
}
