// The small pieces that several of the screen's pages share.

import { field } from "../components/draft.js";
import { icon } from "../components/icon.js";
import { badge } from "../components/list.js";
import { staffName } from "../components/staff-names.js";
import { ApiError } from "../lib/connect.js";
import { connection } from "../lib/connection.js";
import { dateTime, duration } from "../lib/format.js";
import { LANGUAGES } from "../lib/i18n.js";
import { html, useId } from "../lib/preact.js";
import { t } from "./messages.js";
import { KINDS, SEVERITIES, detailsOf } from "./model.js";

/** @typedef {import("../lib/preact.js").Children} Children */

const SEVERITY_TONES = { SEVERITY_MINOR: "neutral", SEVERITY_MAJOR: "warn", SEVERITY_CRITICAL: "bad" };

/** The breadcrumb of the pages below the list. */
export const listLink = () => ({ href: "/incidents", title: t("incidents") });

/** @param {string} user */
export const authorName = (user) => (user === "system" ? "Antiphon" : staffName(user));

/** Formats a moment with its time zone, because the response team spans several. @param {Int64 | number} wallMs */
export const moment = (wallMs) => dateTime(wallMs, { timeZoneName: "short" });

/** @param {incidents.Incident} incident */
export function kindText(incident) {
  const kind = KINDS.find((known) => known === detailsOf(incident).kind);
  return kind ? t(kind) : "";
}

/** @param {incidents.Incident} incident */
export function severityBadge(incident) {
  const severity = SEVERITIES.find((known) => known === detailsOf(incident).severity);
  return severity && badge(t(severity), SEVERITY_TONES[severity]);
}

/**
 * Describes an incident's state in a few words.
 * @param {incidents.Incident} incident @returns {{tone: string, symbol: import("../components/icon.js").IconName, text: string}}
 */
export function stateOf(incident) {
  const { severity, startsWallMs } = detailsOf(incident);
  switch (incident.state) {
    case "INCIDENT_STATE_REPORTED":
      return { tone: "accent", symbol: "hand", text: t("stateReported", { name: authorName(incident.openedBy) }) };
    case "INCIDENT_STATE_SCHEDULED":
      return { tone: "blue", symbol: "clock", text: t("stateScheduled", { time: moment(startsWallMs) }) };
    case "INCIDENT_STATE_RESOLVED":
      return {
        tone: "ok",
        symbol: "circle-check",
        text: t("stateResolved", { time: moment(incident.resolvedWallMs) }),
      };
    default: {
      const text = t("stateOpen", { duration: duration(connection.now() - Number(incident.openedWallMs)) });
      return { tone: severity === "SEVERITY_CRITICAL" ? "bad" : "warn", symbol: "siren", text };
    }
  }
}

/** @param {{title: string, actions?: Children, children: Children}} props */
export function Card({ title, actions, children }) {
  const id = useId();
  return html`<section class="card" aria-labelledby=${id}>
    <header><h2 id=${id} class="grow clip">${title}</h2>${actions}</header>
    <div class="body stack">${children}</div>
  </section>`;
}

/**
 * Selects one of the four languages, and marks those that have a text.
 * @param {{label: string, texts: Record<string, string>, selected: string, onSelect: (lang: string) => void}} props
 */
export function LanguageSwitch({ label, texts, selected, onSelect }) {
  return html`<div class="segments full" role="group" aria-label=${label}>
    ${Object.keys(LANGUAGES).map(
      (tag) => html`<button type="button" key=${tag} lang=${tag} aria-pressed=${tag === selected}
        onClick=${() => onSelect(tag)}>${LANGUAGES[tag]}${texts[tag] && icon("check", "xs")}</button>`,
    )}
  </div>`;
}

/** Returns a field for each language of the map `texts`. @param {number} maxlength */
export function textFields(maxlength) {
  return Object.entries(LANGUAGES).map(([lang, name]) =>
    field(["texts", lang], name, { kind: "textarea", attributes: { lang, maxlength } }),
  );
}

/** @param {Record<string, string>} texts @throws {ApiError} If every language is empty. */
export function requireText(texts) {
  if (!Object.values(texts).some(Boolean)) throw new ApiError({ message: t("needsText") });
}
