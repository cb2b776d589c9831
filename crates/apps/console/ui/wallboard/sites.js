// The sites and the work that flows between them, and the banner for a site that is down.

import { hasRole } from "../app/session.js";
import { ExportButton } from "../components/export.js";
import { icon } from "../components/icon.js";
import { Empty, Loading } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { UNKNOWN, number, time } from "../lib/format.js";
import { language } from "../lib/i18n.js";
import { siteName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { METRICS, figuresOf, linkOf, textOf } from "./metrics.js";

/** @typedef {{sites: api.SiteView[], board: wallboard.GetWallboardResponse}} SitesData */

/** The size of the map, in the units of its coordinates. */
const [WIDTH, HEIGHT] = [564, 284];
/** The top left corners of the three sites. */
const CORNERS = [
  [184, 6],
  [16, 168],
  [352, 168],
];
/** The arrow from one site to another, by their positions, and the center of its label. @type {Record<string, [string, number, number]>} */
const ARROWS = {
  "0-1": ["M178 30H116Q66 30 66 80V152", 66, 110],
  "1-0": ["M134 162V98Q134 66 162 66H168", 134, 120],
  "0-2": ["M386 30H448Q498 30 498 80V152", 498, 110],
  "2-0": ["M430 162V98Q430 66 402 66H396", 430, 120],
  "1-2": ["M218 194H336", 280, 194],
  "2-1": ["M346 226H228", 284, 226],
};
const STATES = /** @type {const} */ ({
  SITE_STATE_UNSPECIFIED: ["siteUnknown", "neutral"],
  SITE_STATE_UP: ["siteUp", "ok"],
  SITE_STATE_DEGRADED: ["siteDegraded", "warn"],
  SITE_STATE_ISOLATED: ["siteIsolated", "bad"],
  SITE_STATE_DOWN: ["siteDown", "bad"],
  SITE_STATE_DRAINING: ["siteDrained", "neutral"],
});

/** @param {api.SiteView} site */
const isDown = (site) => STATES[site.state][1] === "bad";
/** @param {number} x @param {number} y */
const position = (x, y) => ({ left: `${(100 * x) / WIDTH}%`, top: `${(100 * y) / HEIGHT}%` });

/** @param {api.SiteView} site */
function stateBadge(site) {
  const [text, tone] =
    site.failedOver && !isDown(site) ? /** @type {const} */ (["siteFailedOver", "warn"]) : STATES[site.state];
  return html`<span class="badge ${tone}">${isDown(site) ? icon("unplug") : html`<span class="dot" />`}${t(text)}</span>`;
}

/** Returns the labels and values of a site's figures. @param {api.SiteView} site @param {wallboard.GetWallboardResponse} board */
function factsOf(site, board) {
  const figures = figuresOf(board.sites, site.site);
  const backlog = figures?.waitingAsynchronous ? ` + ${number(figures.waitingAsynchronous)}` : "";
  return [
    [linkOf(METRICS.waiting), textOf(METRICS.waiting, figures) + backlog],
    [t("agents"), number(site.agents)],
    [linkOf(METRICS.occupancy), textOf(METRICS.occupancy, figures)],
  ];
}

const waitLabel = () => linkOf(METRICS.asa, t("customerWait"));

/** The mean wait of a site's customers, wherever they were answered. @param {api.SiteView} site @param {wallboard.GetWallboardResponse} board */
const waitOf = ({ site }, board) => METRICS.asa.format(board.regionWaits.find(({ region }) => region === site)?.asaMs);

/** @param {SitesData} props */
function SiteMap({ sites, board }) {
  const indexOf = (/** @type {string} */ name) => sites.findIndex(({ site }) => site === name);
  const most = Math.max(8, ...board.overflow.map(({ conversations }) => Number(conversations)));
  const flows = board.overflow.flatMap(({ fromSite, toSite, conversations }) => {
    const [arrow, count] = [ARROWS[`${indexOf(fromSite)}-${indexOf(toSite)}`], Number(conversations)];
    const label = t("flow", { from: siteName(fromSite), to: siteName(toSite), count });
    return arrow ? [{ arrow, count, label }] : [];
  });
  return html`<div class="stage"><div class="map">
    <svg class="flows" viewBox="0 0 ${WIDTH} ${HEIGHT}" aria-hidden="true">
      <marker id="flow-head" markerUnits="userSpaceOnUse" markerWidth="12" markerHeight="14" refX="1" refY="7" orient="auto">
        <path class="head" d="M0 0L12 7L0 14z" />
      </marker>
      ${flows.map(({ arrow, count }) => html`<path class="flow" d=${arrow[0]} stroke-width=${1.25 + (3.5 * count) / most} marker-end="url(#flow-head)" />`)}
    </svg>
    ${sites.map(
      (site, at) => html`<div key=${site.site} class="site ${isDown(site) ? "down" : ""}" role="group"
        aria-label=${siteName(site.site)} style=${position(CORNERS[at]?.[0] ?? 0, CORNERS[at]?.[1] ?? 0)}>
        <div class="row"><b class="grow clip">${plain(siteName(site.site))}</b>${stateBadge(site)}</div>
        <dl>${factsOf(site, board).map(([label, value]) => html`<div><dt>${label}</dt><dd class="num">${value}</dd></div>`)}</dl>
        <dl class="wait"><dt>${waitLabel()}</dt><dd class="num">${waitOf(site, board)}</dd></dl>
      </div>`,
    )}
    ${flows.map(
      ({ arrow: [, x, y], count, label }) =>
        html`<span class="rate num" role="img" aria-label=${label} title=${label} style=${position(x, y)}>${number(count)}</span>`,
    )}
    ${flows.length === 0 && html`<p class="calm muted" style=${position(WIDTH / 2, 142)}>${t("noOverflow")}</p>`}
  </div></div>`;
}

/** @param {SitesData} props */
function SiteTable({ sites, board }) {
  /** @param {api.SiteView} site */
  const overflow = (site) =>
    board.overflow
      .filter(({ fromSite }) => fromSite === site.site)
      .map(
        ({ toSite, conversations }) =>
          html`<p class="clip">${plain(siteName(toSite))} <b class="num">${number(conversations)}</b></p>`,
      );
  return html`<div class="scroll" role="group" aria-label=${t("siteTable")} tabindex="0"><table class="table">
    <thead><tr>
      <th>${t("site")}</th><th>${t("status")}</th><th class="n">${linkOf(METRICS.waiting)}</th><th class="n">${t("agents")}</th>
      <th class="n">${linkOf(METRICS.occupancy)}</th><th class="n wait">${waitLabel()}</th><th>${t("overflowTo")}</th>
    </tr></thead>
    <tbody>
      ${sites.map(
        (site) => html`<tr key=${site.site}>
          <th scope="row"><b class="clip name">${plain(siteName(site.site))}</b></th>
          <td>${stateBadge(site)}</td>
          ${factsOf(site, board).map(([, value]) => html`<td class="n">${value}</td>`)}
          <td class="n">${waitOf(site, board)}</td>
          <td>${overflow(site).length > 0 ? overflow(site) : UNKNOWN}</td>
        </tr>`,
      )}
    </tbody>
  </table></div>`;
}

/** The map has room for exactly three sites. Any other number is shown as a table. @param {Partial<SitesData>} props */
export function Sites({ sites, board }) {
  const [prefersTable, setPrefersTable] = useState(false);
  const hasMap = sites?.length === CORNERS.length;
  function body() {
    if (!sites || !board) return html`<${Loading} lines=${5} />`;
    if (sites.length === 0)
      return html`<${Empty} icon="lock" tone="neutral" title=${t("noSites")} text=${t("noSitesText")} />`;
    return html`<${hasMap && !prefersTable ? SiteMap : SiteTable} sites=${sites} board=${board} />`;
  }
  return html`<section class="card sites" aria-label=${t("sites")}>
    <header>
      <h2>${t("sites")}</h2><span class="muted sm clip">${t("overflow")}</span>
      ${
        hasMap &&
        html`<button type="button" class="link sm end" onClick=${() => setPrefersTable(!prefersTable)}>
          ${t(prefersTable ? "viewMap" : "viewTable")}
        </button>`
      }
      ${!!sites?.length && (!hasMap || prefersTable) && html`<${ExportButton} class="control ${hasMap ? "" : "end"}" name=${t("sites")} />`}
    </header>
    ${body()}
  </section>`;
}

/** Says which site is down, and whether its customers are still served. @param {SitesData} props */
export function OutageBanners({ sites, board }) {
  const serving = sites.filter(({ state }) => state === "SITE_STATE_UP" || state === "SITE_STATE_DEGRADED");
  const names = new Intl.ListFormat(language.value).format(serving.map(({ site }) => siteName(site)));
  return sites.filter(isDown).map(({ site, state, stateSinceWallMs }) => {
    const values = { site: siteName(site), time: time(stateSinceWallMs, { timeZoneName: "short" }) };
    const isCovered = state === "SITE_STATE_DOWN" && board.missingCells.length === 0;
    const effect = !isCovered
      ? t("outageUncovered")
      : t(names ? "outageCovered" : "outageCoveredElsewhere", { sites: names, count: serving.length });
    return html`<div key=${site} class="banner bad" role="alert">
      ${icon("unplug")}
      <p class="grow wrap"><strong>${t(state === "SITE_STATE_DOWN" ? "outage" : "outageIsolated", values)}</strong> ${effect}</p>
      ${hasRole("ROLE_ADMIN") && html`<a class="btn small control" href="/cluster">${t("openCluster")}</a>`}
    </div>`;
  });
}
