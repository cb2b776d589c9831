// An incident's playbook: what is in effect, and the dialogs that apply and undo it.

import { Dialog } from "../components/dialog.js";
import { named } from "../components/forms/draft.js";
import { Select } from "../components/forms/field.js";
import { showDialog, showForm } from "../components/forms/form-dialogs.js";
import { whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { loadPlaybooks } from "./data.js";
import { Effects } from "./effects.js";
import { t } from "./messages.js";
import { canManage, detailsOf, isOpen } from "./model.js";
import { Card } from "./parts.js";

/** @param {{applied: string, apply: (name: string) => Promise<unknown>, onClose: () => void}} props */
function ApplyDialog({ applied, apply, onClose }) {
  // The list is read again, so that the dialog names the effects that will be applied.
  const [query, [name, setName]] = [useQuery(loadPlaybooks, []), useState("")];
  const chosen = query.data?.find((playbook) => playbook.name === name) ?? query.data?.[0];
  return html`<${Dialog} title=${t("applyPlaybook")} description=${t("applyText")} submitLabel=${t("apply")} disabled=${!chosen}
    onSubmit=${() => apply(chosen?.name ?? "")} onClose=${onClose}>
    ${whenLoaded(query, (playbooks) =>
      chosen
        ? html`<${Select} label=${t("playbook")} value=${chosen.name} options=${named(playbooks.map(({ name }) => name))} onChange=${setName} />
        ${chosen.description && html`<p class="soft wrap">${plain(chosen.description)}</p>`}
        <div class="banner warn" role="status"><${Effects} playbook=${chosen} /></div>
        ${applied && html`<p class="wrap">${t("replacesPlaybook", { name: applied })}</p>`}`
        : html`<p>${t("noPlaybooks")}</p><a class="link" href="/incidents/playbooks" onClick=${onClose}>${t("newPlaybook")}</a>`,
    )}
  <//>`;
}

/** @param {{incident: incidents.Incident, playbook?: incidents.Playbook, reload: () => void}} props */
export function PlaybookCard({ incident, playbook, reload }) {
  const { incidentId, appliedPlaybook: applied } = incident;
  const name = isOpen(incident) ? applied : detailsOf(incident).playbook;
  const apply = (/** @type {string} */ next) =>
    connection.call("IncidentService/ApplyPlaybook", { requestId: newId(), incidentId, name: next }).then(reload);
  const choose = () =>
    showDialog((onClose) => html`<${ApplyDialog} applied=${applied} apply=${apply} onClose=${onClose} />`);
  const undo = () =>
    showForm({
      title: t("undoTitle", { name }),
      description: t("undoText"),
      submitLabel: t("undo"),
      initial: {},
      fields: [],
      submit: () => apply(""),
    });
  const actions =
    canManage() &&
    isOpen(incident) &&
    html`
      ${applied && html`<button type="button" class="btn small" onClick=${undo}>${t("undo")}</button>`}
      <button type="button" class="btn small" onClick=${choose}>${t(applied ? "replace" : "applyPlaybook")}</button>`;
  return html`<${Card} title=${t("playbook")} actions=${actions}>
    <p class="wrap ${name ? "medium" : "muted"}">
      ${name ? t(applied ? "playbookInEffect" : "playbookPlanned", { name }) : t("noPlaybook")}
    </p>
    ${playbook && html`<${Effects} playbook=${playbook} />`}
  <//>`;
}
