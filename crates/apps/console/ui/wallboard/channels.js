// The health of the channels that have an adapter, the phone lines, and the alerts for channels and incidents.

import { hasRole } from "../app/session.js";
import { plain } from "../components/text/text.js";
import { t as incidentText } from "../incidents/messages.js";
import { detailsOf, isOpen, pathOf, scopeText, titleOf } from "../incidents/model.js";
import { isPhoneLine } from "../inbox/voice/softphone.js";
import { time } from "../lib/format.js";
import { accountName, siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {import("./alerts.js").AlertView} AlertView */

const TONES = {
  CHANNEL_HEALTH_UP: "ok",
  CHANNEL_HEALTH_DEGRADED: "warn",
  CHANNEL_HEALTH_DOWN: "bad",
  CHANNEL_HEALTH_DISABLED: "neutral",
};

/** @typedef {channels.Channel & {health: keyof typeof TONES}} Connected */

/** @param {channels.Channel} channel @returns {channel is Connected} */
const isConnected = (channel) => channel.health in TONES;
const settingsPath = (/** @type {string} */ account) => `/settings/channels/${encodeURIComponent(account)}`;

/** @param {{channels?: channels.Channel[], isStale: boolean}} props */
export function ChannelRow({ channels = [], isStale }) {
  const connected = channels.filter((channel) => isPhoneLine(channel.account) || isConnected(channel));
  /** @param {channels.Channel} channel */
  function chip(channel) {
    const { account } = channel;
    const badge = isConnected(channel)
      ? html`<span class="badge ${TONES[channel.health]}"><span class="dot" />${t(channel.health)}</span>`
      : html`<span class="badge outline">${t("phoneLine")}</span>`;
    const content = html`<span class="medium clip">${plain(accountName(account))}</span> ${badge}`;
    return html`<li key=${account}>
      ${
        hasRole("ROLE_ADMIN")
          ? html`<a class="row" href=${settingsPath(account)}>${content}</a>`
          : html`<span class="row">${content}</span>`
      }
    </li>`;
  }
  return (
    connected.length > 0 &&
    html`<section class="card channel-row ${isStale ? "stale" : ""}" aria-label=${t("channels")}>
      <h2>${t("channels")}</h2><ul>${connected.map(chip)}</ul>
    </section>`
  );
}

/** @param {channels.Channel} channel @param {incidents.Incident} [incident] @returns {AlertView} */
function channelAlert({ account, health, sinceWallMs, sites, problem }, incident) {
  const critical = health === "CHANNEL_HEALTH_DOWN";
  const failing = critical
    ? []
    : sites.filter((site) => site.health !== "CHANNEL_HEALTH_UP").map(({ site }) => siteName(site));
  const since = Number(sinceWallMs) > 0 && t("since", { time: time(sinceWallMs) });
  const otherwise = hasRole("ROLE_ADMIN")
    ? { remedy: t("remedyChannel"), link: settingsPath(account) }
    : { remedy: incidentText("incidents"), link: "/incidents" };
  return {
    key: `channel/${account}`,
    text: t(critical ? "alertChannelDown" : "alertChannelDegraded", { subject: accountName(account) }),
    detail: [since, incident?.incidentId, ...failing].filter(Boolean).join(" · "),
    problem,
    critical,
    symbol: "unplug",
    ...(incident ? { remedy: t("remedyIncident"), link: pathOf(incident) } : otherwise),
  };
}

/** @param {incidents.Incident} incident @returns {AlertView} */
function incidentAlert(incident) {
  const { severity, scope } = detailsOf(incident);
  return {
    key: `incident/${incident.incidentId}`,
    text: titleOf(incident),
    detail: `${incident.incidentId} · ${scopeText(scope)}`,
    critical: severity === "SEVERITY_CRITICAL",
    symbol: "siren",
    remedy: t("remedyIncident"),
    link: pathOf(incident),
  };
}

/**
 * A failed channel and its incident share one alert.
 * @param {channels.Channel[]} [channels] @param {incidents.Incident[]} [incidents]
 */
export function outageAlerts(channels = [], incidents = []) {
  const open = incidents.filter(isOpen);
  const failing = channels.filter(
    ({ health }) => health === "CHANNEL_HEALTH_DOWN" || health === "CHANNEL_HEALTH_DEGRADED",
  );
  return [
    ...failing.map((channel) =>
      channelAlert(
        channel,
        open.find(({ downAccount }) => downAccount === channel.account),
      ),
    ),
    ...open.filter(({ downAccount }) => !failing.some(({ account }) => account === downAccount)).map(incidentAlert),
  ];
}
