// An incident as customers see it: in the widget, on the status page, and in the preview for staff.

import { connection } from "../lib/api/connection.js";
import { dateTime, time } from "../lib/format.js";
import { language } from "../lib/i18n.js";
import { h, html } from "../lib/preact.js";
import { ICONS } from "../vendor/widget-icons.js";
import { t } from "./notice-messages.js";
import { MessageText } from "./text/text.js";

/** @param {incidents.CustomerNotice} notice @param {string} lang */
function headline({ kind, downChannel, resolvedWallMs }, lang) {
  const isResolved = Number(resolvedWallMs) > 0;
  if (downChannel) return t(isResolved ? "channelBack" : "channelDown", { channel: downChannel }, lang);
  if (isResolved) return t("resolved", {}, lang);
  return t(
    kind === "INCIDENT_KIND_PLANNED_PEAK" ? "peak" : kind === "INCIDENT_KIND_TECHNICAL_FAULT" ? "fault" : "notice",
    {},
    lang,
  );
}

/**
 * Names the expected end in the reader's time zone. A time that has passed is omitted.
 * @param {number} wallMs @param {string} lang
 */
function recovery(wallMs, lang) {
  if (wallMs < connection.now()) return "";
  const isToday = new Date(wallMs).toDateString() === new Date(connection.now()).toDateString();
  return t("recovery", { time: (isToday ? time : dateTime)(wallMs, { timeZoneName: "short" }, lang) }, lang);
}

/**
 * Returns what the customer can do and expect while the incident is open.
 * @param {incidents.CustomerNotice} notice @param {string} lang
 */
function advice({ workaround, alternatives, askToReturnLater, hotline, expectedRecoveryWallMs }, lang) {
  const names = alternatives.map(
    ({ displayName, publicAddress }) =>
      (displayName || t("webChat", {}, lang)) + (publicAddress && ` (${publicAddress})`),
  );
  const channels = new Intl.ListFormat(lang, { type: "disjunction" }).format(new Set(names));
  const expected = recovery(Number(expectedRecoveryWallMs), lang);
  return html`
    ${workaround && html`<p><${MessageText} text=${workaround} lang=${lang} /></p>`}
    ${channels && html`<p>${t("alternatives", { channels }, lang)}</p>`}
    ${askToReturnLater && html`<p>${t("returnLater", {}, lang)}</p>`}
    ${hotline && html`<p>${t("hotline", { number: hotline }, lang)}</p>`}
    ${expected && html`<p class="soft sm">${expected}</p>`}`;
}

/**
 * Shows one notice. `children` appear at its end, such as a button for `offerCallback`. The caller provides the live region.
 * @param {{notice: incidents.CustomerNotice, lang?: string, children?: import("../lib/preact.js").Children}} props
 */
export function Notice({ notice, lang = language.value, children }) {
  const isResolved = Number(notice.resolvedWallMs) > 0;
  const tone = isResolved ? "ok" : notice.severity === "SEVERITY_CRITICAL" ? "bad" : "warn";
  const text =
    notice.text ||
    (isResolved ? "" : t(notice.kind === "INCIDENT_KIND_PLANNED_PEAK" ? "peakText" : "standardText", {}, lang));
  // The widget does not load the console's larger set of icons.
  const shapes = /** @type {[string, object][]} */ (ICONS[isResolved ? "circle-check" : "circle-alert"]);
  return html`<div class="banner customer-notice ${tone}" lang=${lang} dir="auto">
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">${shapes.map(([tag, attributes]) => h(tag, attributes))}</svg>
    <div class="grow">
      <strong>${headline(notice, lang)}</strong>
      ${text && html`<p><${MessageText} text=${text} lang=${lang} /></p>`}
      ${!isResolved && advice(notice, lang)}${children}
    </div>
  </div>`;
}
