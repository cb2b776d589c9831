// What can be derived from an incident, and the choices for its fields.

import { hasRole, me } from "../app/session.js";
import { LANGUAGES } from "../lib/i18n.js";
import { accountName, queueName, siteName } from "../lib/names.js";
import { LISTS } from "../lib/server.js";
import { t } from "./messages.js";

export const KINDS = LISTS["incidents.IncidentKind"];
/** From the least to the most serious. */
export const SEVERITIES = LISTS["incidents.Severity"];

/** @type {incidents.IncidentDetails} */
export const BLANK_DETAILS = {
  title: "",
  description: "",
  kind: "INCIDENT_KIND_TECHNICAL_FAULT",
  severity: "SEVERITY_MAJOR",
  responders: [],
  startsWallMs: "0",
  endsWallMs: "0",
  playbook: "",
};
/** @type {incidents.Notice} */
export const BLANK_NOTICE = {
  texts: {},
  workarounds: {},
  expectedRecoveryWallMs: "0",
  hotline: "",
  announcementUri: "",
};

/** Agents can read incidents, report one, add notes and propose a script. Everything else needs this. */
export const canManage = () => hasRole("ROLE_SUPERVISOR");

/** @param {incidents.Incident} incident */
export const detailsOf = (incident) => incident.details ?? BLANK_DETAILS;
/** @param {incidents.Incident} incident */
export const isOpen = (incident) => incident.state === "INCIDENT_STATE_OPEN";
/** @param {incidents.Incident} incident */
export const isReported = (incident) => incident.state === "INCIDENT_STATE_REPORTED";
/** @param {incidents.Incident} incident */
export const isResolved = (incident) => incident.state === "INCIDENT_STATE_RESOLVED";
/** @param {{incidentId: string}} incident */
export const pathOf = ({ incidentId }) => `/incidents/${encodeURIComponent(incidentId)}`;

/** Returns the title, translated if the cluster chose it. @param {incidents.Incident} incident */
export function titleOf(incident) {
  const [{ title }, { downAccount, downSite }] = [detailsOf(incident), incident];
  if (downAccount && title === `Channel ${downAccount} is down`)
    return t("channelDown", { name: accountName(downAccount) });
  if (downSite && title === `Site ${downSite} is down`) return t("siteDown", { name: siteName(downSite) });
  return title;
}

/** @param {incidents.IncidentScope | undefined} scope */
export function scopeText(scope) {
  const names = scope
    ? [...scope.sites.map(siteName), ...scope.accounts.map(accountName), ...scope.queues.map(queueName)]
    : [];
  return names.join(", ") || t("everything");
}

/** @param {incidents.IncidentScope | undefined} scope @param {{site: string, account: string, queue: string}} conversation */
export function covers(scope, { site, account, queue }) {
  if (!scope || scope.sites.length + scope.accounts.length + scope.queues.length === 0) return true;
  return scope.sites.includes(site) || scope.accounts.includes(account) || scope.queues.includes(queue);
}

/** Returns true if the user is on the response team, or can confirm the report. @param {incidents.Incident} incident */
export function isResponder(incident) {
  const { responders } = detailsOf(incident);
  return responders.includes(me().name) || (canManage() && (responders.length === 0 || isReported(incident)));
}

/** Sorts open incidents before reported and scheduled ones, and then by severity. @param {incidents.Incident[]} incidents */
export function worstFirst(incidents) {
  const rank = (/** @type {incidents.Incident} */ incident) =>
    (isOpen(incident) ? 20 : isReported(incident) ? 10 : 0) +
    /** @type {readonly string[]} */ (SEVERITIES).indexOf(detailsOf(incident).severity);
  return incidents.toSorted((a, b) => rank(b) - rank(a));
}

/**
 * Returns the text in a language, or else in the language that the cluster falls back to.
 * @param {Record<string, string>} texts @param {string} wanted
 */
export function pickText(texts, wanted) {
  const lang = [wanted, ...Object.keys(LANGUAGES)].find((tag) => texts[tag]) ?? wanted;
  return { lang, text: texts[lang] ?? "" };
}
