// An incident's notice as customers see it, in a language of the user's choice.

import { LanguageSelect } from "../components/forms/languages.js";
import { Notice } from "../components/notice.js";
import { useQuery } from "../lib/hooks.js";
import { LANGUAGES, loadTexts } from "../lib/i18n.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { BLANK_NOTICE, pickText } from "./model.js";

/** @typedef {{details: incidents.IncidentDetails, incident?: incidents.Incident, playbook?: incidents.Playbook}} Subject */

/**
 * Derives the notice as the cluster does, apart from a failed channel's name and fallbacks.
 * @param {Subject} subject @param {string} lang
 */
function customerNotice({ details, incident, playbook }, lang) {
  const { offerCallbacks = false, askToReturnLater = false } = playbook ?? {};
  const notice = details.notice ?? (offerCallbacks || askToReturnLater ? BLANK_NOTICE : undefined);
  const otherKind =
    incident?.downAccount || incident?.downSite ? "INCIDENT_KIND_TECHNICAL_FAULT" : "INCIDENT_KIND_UNSPECIFIED";
  return (
    notice &&
    /** @satisfies {incidents.CustomerNotice} */ ({
      incidentId: "",
      severity: details.severity,
      kind: details.kind === "INCIDENT_KIND_PLANNED_PEAK" ? details.kind : otherKind,
      text: pickText(notice.texts, lang).text,
      workaround: pickText(notice.workarounds, lang).text,
      expectedRecoveryWallMs: notice.expectedRecoveryWallMs,
      hotline: notice.hotline,
      downChannel: "",
      alternatives: [],
      offerCallback: offerCallbacks,
      askToReturnLater,
      openedWallMs: "0",
      resolvedWallMs: incident?.resolvedWallMs ?? "0",
    })
  );
}

/** @param {Subject & {lang: string, onLanguage: (lang: string) => void}} props */
export function NoticePreview({ lang, onLanguage, ...subject }) {
  useQuery(() => loadTexts(lang, ["customer"]).catch(console.error), [lang]);
  const notice = customerNotice(subject, lang);
  if (!notice) return html`<p class="muted">${t("noNotice")}</p>`;
  const texts = subject.details.notice?.texts ?? {};
  const shown = pickText(texts, lang).lang;
  return html`<${LanguageSelect} label=${t("previewLanguage")} value=${lang} hasText=${(/** @type {string} */ tag) => !!texts[tag]} onChange=${onLanguage} />
    <${Notice} notice=${notice} lang=${lang} />
    ${shown !== lang && html`<p class="muted sm">${t("fallsBack", { missing: LANGUAGES[lang] ?? lang, shown: LANGUAGES[shown] ?? shown })}</p>`}
    ${subject.incident?.downAccount && html`<p class="muted sm">${t("noticeNamesChannel")}</p>`}`;
}
