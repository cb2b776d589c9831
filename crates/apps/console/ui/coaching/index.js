// The coaching screen: scorecards, training and load limits. The tab and the month live in the address.

import { route, setQuery } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { CurrentDialog, showDialog } from "../components/forms/form-dialogs.js";
import { DefinitionsLink } from "../components/measure-link.js";
import { Tabs } from "../components/menu.js";
import { Page } from "../components/page.js";
import { html, useEffect } from "../lib/preact.js";
import { Goals } from "./goals.js";
import { Limits } from "./limits.js";
import { t } from "./messages.js";
import { Scorecards } from "./scorecards.js";
import { Training } from "./training.js";

const TABS = /** @type {const} */ ([
  { id: "scorecards", role: "ROLE_AGENT", Content: Scorecards },
  { id: "training", role: "ROLE_AGENT", Content: Training },
  { id: "limits", role: "ROLE_AGENT", Content: Limits },
  { id: "goals", role: "ROLE_ADMIN", Content: Goals },
]);

export function Screen() {
  const tabs = TABS.filter(({ role }) => hasRole(role));
  const { id, Content } = tabs.find((tab) => tab.id === route.value.query.get("tab")) ?? TABS[0];
  useEffect(() => () => showDialog(), []);
  return html`<main class="page-layout coaching">
    <${Page} title=${t("coaching")} actions=${html`<${DefinitionsLink} />`}>
      <${Tabs} label=${t("coaching")} tabs=${tabs.map((tab) => ({ id: tab.id, label: t(tab.id) }))} selected=${id}
        onSelect=${(/** @type {string} */ tab) => setQuery({ tab })} />
      <${Content} />
    <//>
    <${CurrentDialog} />
  </main>`;
}
