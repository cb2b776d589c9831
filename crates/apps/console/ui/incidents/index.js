// The incidents screen: `/incidents`, `/incidents/new`, `/incidents/playbooks`, `/incidents/ID` and `/incidents/ID/edit`.

import { t as app } from "../app/messages.js";
import { route } from "../app/router.js";
import { CurrentDialog, showDialog } from "../components/form-dialogs.js";
import { t as common } from "../components/messages.js";
import { Page } from "../components/page.js";
import { Empty } from "../components/states.js";
import { computed, html, useEffect, useRef } from "../lib/preact.js";
import { IncidentPage } from "./detail.js";
import { deskIncidents, pollIncidents } from "./feed.js";
import { EditIncident, NewIncident } from "./form.js";
import { IncidentList } from "./list.js";
import { t } from "./messages.js";
import { canManage, isResponder } from "./model.js";
import { Playbooks } from "./playbooks.js";

export const badge = computed(() => deskIncidents.value?.filter(isResponder).length ?? 0);

export function start() {
  void pollIncidents();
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
  const [path, root] = [`${id}/${action}`, useRef(/** @type {HTMLElement | null} */ (null))];
  useEffect(() => {
    // The link or button that led here is gone.
    if (document.activeElement === document.body) root.current?.querySelector("h1")?.focus();
    return () => showDialog();
  }, [path]);
  return html`<main ref=${root} class="page-layout incidents">
    <${CurrentPage} key=${path} id=${id} action=${action} /><${CurrentDialog} />
  </main>`;
}
