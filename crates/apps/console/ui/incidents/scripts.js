// The versions of an incident's script. Any colleague can propose one, and a supervisor approves it.

import { showForm } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { textsField } from "../components/forms/languages.js";
import { badge } from "../components/list.js";
import { Empty } from "../components/states.js";
import { MessageText } from "../components/text/text.js";
import { connection, newId } from "../lib/api/connection.js";
import { LANGUAGES } from "../lib/i18n.js";
import { userName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t } from "./messages.js";
import { canManage, detailsOf, isResolved, scopeText } from "./model.js";
import { requireText } from "./parts.js";

/** @typedef {{incident: incidents.Incident, reload: () => void}} Props */

/** A text in each language that it has. @param {{texts: Record<string, string>}} props */
export function Translations({ texts }) {
  return html`<dl class="facts translations">${Object.keys(LANGUAGES)
    .filter((lang) => texts[lang])
    .map(
      (lang) => html`
      <dt lang=${lang}>${LANGUAGES[lang]}</dt><dd><${MessageText} text=${texts[lang] ?? ""} lang=${lang} /></dd>`,
    )}
  </dl>`;
}

/** @param {Props & {script: incidents.Script}} props */
function Version({ incident, script: { version, texts, author, approvedBy }, reload }) {
  const isCurrent = incident.script?.version === version;
  const approve = () =>
    showForm({
      title: t("approveTitle", { version }),
      description: t("approveText", { scope: scopeText(detailsOf(incident).scope) }),
      submitLabel: t("approve"),
      intro: html`<${Translations} texts=${texts} />`,
      initial: {},
      fields: [],
      submit: () =>
        connection
          .call("IncidentService/ApproveScript", { requestId: newId(), incidentId: incident.incidentId, version })
          .then(reload),
    });
  const people = [
    t("writtenBy", { name: userName(author) }),
    approvedBy && t("approvedBy", { name: userName(approvedBy) }),
  ];
  return html`<li class="script ${isCurrent ? "current" : ""}">
    <div class="row">
      <b class="num">${t("version", { version })}</b>
      ${isCurrent ? badge(t("approved"), "ok") : badge(t(approvedBy ? "replaced" : "proposed"))}
      <span class="grow muted sm clip">${people.filter(Boolean).join(" · ")}</span>
      ${
        canManage() &&
        !isCurrent &&
        !isResolved(incident) &&
        html`<button type="button" class="btn small" onClick=${approve}>${t("approve")}</button>`
      }
    </div>
    <${Translations} texts=${texts} />
  </li>`;
}

/** @param {Props & {scripts: incidents.Script[]}} props */
export function Scripts({ incident, scripts, reload }) {
  const propose = () =>
    showForm({
      title: t("proposeScript"),
      description: t("fallbackText"),
      submitLabel: t("propose"),
      wide: true,
      initial: { texts: scripts.at(-1)?.texts ?? {} },
      fields: [textsField("texts", LIMITS["incidents.ProposeScriptRequest.texts.bytes"])],
      async submit({ texts }) {
        requireText(texts);
        await connection.call("IncidentService/ProposeScript", {
          requestId: newId(),
          incidentId: incident.incidentId,
          texts,
        });
        reload();
      },
    });
  return html`<div class="row">
      <p class="grow soft">${t("scriptText")}</p>
      ${!isResolved(incident) && html`<button type="button" class="btn" onClick=${propose}>${icon("plus")}${t("proposeScript")}</button>`}
    </div>
    ${
      scripts.length === 0
        ? html`<${Empty} icon="scroll-text" title=${t("noScript")} />`
        : html`<ul class="stack">${scripts
            .toReversed()
            .map(
              (script) =>
                html`<${Version} key=${script.version} incident=${incident} script=${script} reload=${reload} />`,
            )}</ul>`
    }`;
}
