// The active alerts, each with the next step beside it.

import { route } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Problem } from "../components/problem.js";
import { Empty, Loading } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { duration, time } from "../lib/format.js";
import { queueName, siteName } from "../lib/names.js";
import { html, useId } from "../lib/preact.js";
import { isLimited } from "./data.js";
import { t } from "./messages.js";
import { METRICS } from "./metrics.js";
import { queueLink } from "./queues.js";
import { useSteadyRows } from "./steady.js";

/** The texts of each kind of alert, the figure that it is about, and what helps. */
const KINDS = /** @type {const} */ ({
  ALERT_KIND_SITE_DOWN: { title: "alertSiteDown", metric: "waiting", remedy: "site" },
  ALERT_KIND_UNSTAFFED: { title: "alertUnstaffed", metric: "waiting", remedy: "staff" },
  ALERT_KIND_LONGEST_WAIT: { title: "alertLongestWait", metric: "longestWait", remedy: "assign" },
  ALERT_KIND_WAIT_DRIFTING: { title: "alertDrifting", metric: "longestWait", remedy: "assign" },
  ALERT_KIND_WAITING: { title: "alertWaiting", metric: "waiting", remedy: "staff" },
  ALERT_KIND_SERVICE_LEVEL: { title: "alertServiceLevel", metric: "serviceLevel", remedy: "staff" },
  ALERT_KIND_ASA: { title: "alertAsa", metric: "asa", remedy: "staff" },
  ALERT_KIND_ABANDONMENT: { title: "alertAbandonment", metric: "abandonment", remedy: "staff" },
  ALERT_KIND_OCCUPANCY: { title: "alertOccupancy", metric: "occupancy", remedy: "staff" },
  ALERT_KIND_CSAT: { title: "alertCsat", metric: "csat", remedy: "review" },
});

/** @typedef {wallboard.Alert & {kind: keyof typeof KINDS}} KnownAlert */
/**
 * @typedef {{key: string, text: string, detail: string, critical: boolean, symbol: import("../components/icon.js").IconName,
 *   remedy: string, link: string, problem?: channels.ProviderProblem}} AlertView
 */

/** A newer node can send a kind that this page does not know. @param {wallboard.Alert} alert @returns {alert is KnownAlert} */
const isKnown = (alert) => alert.kind in KINDS;

/** Returns the address of this screen with the agent list filtered. @param {string} site @param {string} state */
function agentsLink(site, state) {
  const query = new URLSearchParams(route.value.query);
  for (const name of ["team", "search", "site", "state"]) query.delete(name);
  if (site) query.set("site", site);
  if (state) query.set("state", state);
  return `/wallboard?${query}`;
}

/** Returns the label and the address of an alert's next step. @param {KnownAlert} alert @returns {[string, string]} */
function remedyOf({ kind, queue, site }) {
  switch (KINDS[kind].remedy) {
    case "site":
      return hasRole("ROLE_ADMIN") ? [t("openCluster"), "/cluster"] : [t("remedyAgents"), agentsLink(site, "")];
    case "staff":
      return [t("remedyStaff"), agentsLink(site, "notReady")];
    case "assign":
      return [t("remedyAssign"), queueLink(queue)];
    case "review":
      return [t("remedyReview"), queueLink(queue)];
  }
}

/** @param {KnownAlert} alert @param {string} value */
function detailOf(alert, value) {
  switch (alert.kind) {
    case "ALERT_KIND_SITE_DOWN":
      return Number(alert.sinceWallMs) > 0 ? t("since", { time: time(alert.sinceWallMs) }) : "";
    case "ALERT_KIND_UNSTAFFED":
      return t("waitingCount", { count: Number(alert.value) });
    case "ALERT_KIND_WAIT_DRIFTING":
      return t("reachesLimit", { value, duration: duration(alert.reachesLimitInMs) });
    default:
      return t("now", { value });
  }
}

/** @param {KnownAlert} alert @returns {AlertView} */
function viewOf(alert) {
  const { kind, queue, site, critical } = alert;
  const { format } = METRICS[KINDS[kind].metric];
  const subject = queueName(queue) || (site ? siteName(site) : t("allQueues"));
  const [remedy, link] = remedyOf(alert);
  return {
    key: JSON.stringify([kind, queue, site]),
    text: t(KINDS[kind].title, { subject, limit: format(alert.limit) }),
    detail: detailOf(alert, format(alert.value)),
    symbol: critical ? "circle-alert" : kind === "ALERT_KIND_WAIT_DRIFTING" ? "trending-up" : "triangle-alert",
    critical,
    remedy,
    link,
  };
}

/** @param {{alert: AlertView, isResolved: boolean}} props */
function Item({ alert, isResolved }) {
  const [id, { text, detail, symbol, remedy, link }] = [useId(), alert];
  return html`<li>
    <span class="tile ${isResolved ? "ok" : alert.critical ? "bad" : "warn"}" role="img"
      aria-label=${t(isResolved ? "resolved" : alert.critical ? "queueCritical" : "warning")}>${icon(isResolved ? "check" : symbol)}</span>
    <div class="grow">
      <p id=${id} class="medium two-lines wrap" title=${text}>${plain(text)}</p>
      <p class="muted sm clip">${isResolved ? t("resolved") : detail}</p>
      ${alert.problem && !isResolved && html`<div class="alert-problem sm"><${Problem} problem=${alert.problem} /></div>`}
    </div>
    <a class="btn small control ${alert.critical && !isResolved ? "primary" : ""}" href=${link} aria-describedby=${id}>${remedy}</a>
  </li>`;
}

/** @param {{alerts?: wallboard.Alert[], outages: AlertView[], onThresholds: () => void}} props */
export function Alerts({ alerts, outages, onThresholds }) {
  const active = [...outages, ...(alerts ?? []).filter(isKnown).map(viewOf)].sort(
    (a, b) => Number(b.critical) - Number(a.critical),
  );
  const { rows, container } = useSteadyRows(active, ({ key }) => key);
  const critical = active.filter((alert) => alert.critical).length;
  function body() {
    if (!alerts) return html`<${Loading} lines=${4} />`;
    if (rows.length === 0)
      return html`<${Empty} icon="circle-check" tone="ok" title=${t("noAlerts")} text=${t("noAlertsText")} />`;
    return html`<div class="scroll" role="group" aria-label=${t("activeAlerts")} tabindex="0" ...${container}><ul class="rows">
      ${rows.map(({ key, row, isGone }) => html`<${Item} key=${key} alert=${row} isResolved=${isGone} />`)}
    </ul></div>`;
  }
  return html`<section class="card alerts" aria-label=${t("alerts")}>
    <header>
      <h2>${t("alerts")}</h2>${active.length > 0 && html`<span class="count ${critical > 0 ? "danger" : ""}">${active.length}</span>`}
      <span class="sr" role="status">${critical > 0 && t("criticalCount", { count: critical })}</span>
      ${!isLimited() && html`<button type="button" class="link sm end control" onClick=${onThresholds}>${t("thresholds")}</button>`}
    </header>
    ${body()}
  </section>`;
}
