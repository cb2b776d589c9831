// The approved scripts of the open incidents, pinned above a conversation in the inbox.

import { icon } from "../components/icon.js";
import { MessageText } from "../components/text/text.js";
import { matchLanguage, stripBidiControls } from "../lib/i18n.js";
import { html, useId, useState } from "../lib/preact.js";
import { deskIncidents } from "./feed.js";
import { t } from "./messages.js";
import { covers, detailsOf, isOpen, isResponder, pathOf, pickText, titleOf } from "./model.js";

/** @param {{incident: incidents.Incident, script: incidents.Script, language: string, onInsert: (text: string) => void}} props */
function Banner({ incident, script, language, onInsert }) {
  const [id, [isExpanded, setExpanded]] = [useId(), useState(false)];
  const { lang, text } = pickText(script.texts, matchLanguage([language]));
  return html`<div class="banner strip warn" role="group" aria-labelledby=${id}>
    ${icon("pin")}
    <div class="grow">
      <p class="row tight sm">
        <strong id=${id} class="clip">${t("scriptFor", { title: titleOf(incident) })}</strong>
        <span class="soft num">
          · <a href=${pathOf(incident)}>${incident.incidentId}</a> · ${t("version", { version: script.version })}
        </span>
      </p>
      <div class=${isExpanded ? "" : "folded"}><${MessageText} text=${text} lang=${lang} /></div>
    </div>
    <button type="button" class="btn small square ghost" aria-label=${t("wholeScript")} title=${t("wholeScript")}
      aria-expanded=${isExpanded} onClick=${() => setExpanded(!isExpanded)}>${icon(isExpanded ? "chevron-up" : "chevron-down")}</button>
    <button type="button" class="btn small" aria-describedby=${id}
      onClick=${() => onInsert(stripBidiControls(text))}>${t("insertScript")}</button>
  </div>`;
}

/** @param {{conversation: Pick<api.ConversationSummary, "account" | "queue" | "site" | "language">, onInsert: (text: string) => void}} props */
export function IncidentScripts({ conversation, onInsert }) {
  // The response team receives an incident even if their desk is outside its scope.
  const isPinned = (/** @type {incidents.Incident} */ incident) =>
    isOpen(incident) && (!isResponder(incident) || covers(detailsOf(incident).scope, conversation));
  return html`<div class="incident-scripts" aria-live="polite">
    ${deskIncidents.value?.filter(isPinned).map(
      (incident) =>
        incident.script &&
        html`<${Banner} key=${incident.incidentId}
          incident=${incident} script=${incident.script} language=${conversation.language} onInsert=${onInsert} />`,
    )}
  </div>`;
}
