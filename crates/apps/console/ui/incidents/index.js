// The incidents screen: `/incidents`, `/incidents/new`, `/incidents/playbooks`, `/incidents/ID` and `/incidents/ID/edit`.

import { t as app } from "../app/messages.js";
import { route } from "../app/router.js";
import { t as common } from "../components/messages.js";
import { Page, PageScreen } from "../components/page.js";
import { Empty } from "../components/states.js";
import { computed, html } from "../lib/preact.js";
import { IncidentPage } from "./detail.js";
import { deskIncidents, followIncidents } from "./feed.js";
import { EditIncident, NewIncident } from "./form.js";
import { IncidentList } from "./list.js";
import { t } from "./messages.js";
import { canManage, isResponder } from "./model.js";
import { Playbooks } from "./playbooks.js";

export const badge = computed(() => deskIncidents.value?.filter(isResponder).length ?? 0);

export function start() {
  followIncidents();
}

/** @param {{id?: string, action?: string}} props */
function CurrentPage({ id, action }) {
  if (!id) return html`<${IncidentList} />`;
  if (id === "new") return html`<${NewIncident} />`;
  if (id !== "playbooks" && action !== "edit") return html`<${IncidentPage} id=${id} />`;
  if (canManage()) return id === "playbooks" ? html`<${Playbooks} />` : html`<${EditIncident} id=${id} />`;
  return html`<${Page} title=${t("incidents")}>
    <${Empty} icon="lock" tone="neutral" title=${common("notPermitted")} text=${app("needsRole", { role: app("ROLE_SUPERVISOR") })} />
  <//>`;
}

export function Screen() {
  const [, id, action] = route.value.segments;
  const path = `${id}/${action}`;
  return html`<${PageScreen} class="full-width incidents" path=${path}><${CurrentPage} key=${path} id=${id} action=${action} /><//>`;
}
