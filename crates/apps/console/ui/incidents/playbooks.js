// The list of playbooks, and their editor.

import { Dialog } from "../components/dialog.js";
import { field, useDraft } from "../components/forms/draft.js";
import { Controls } from "../components/forms/form-controls.js";
import { confirmAction, showDialog } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { t as common } from "../components/messages.js";
import { AddButton, Page } from "../components/page.js";
import { Empty, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { queueName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { useChoices } from "./data.js";
import { Effects, MEASURES, fromMeasures, measuresOf } from "./effects.js";
import { t } from "./messages.js";
import { Card, listLink } from "./parts.js";

/** @typedef {import("./effects.js").Measures} Measures */

/** @type {incidents.Playbook} */
const BLANK = {
  name: "",
  description: "",
  reinforcements: [],
  pauseQueues: [],
  offerCallbacks: false,
  askToReturnLater: false,
  revision: "0",
};

/**
 * A checkbox for each queue and measure.
 * @param {{queues: string[], measures: Measures, onChange: (measures: Measures) => void}} props
 */
function MeasureTable({ queues, measures, onChange }) {
  /** @param {string} queue @param {import("./effects.js").Measure} measure */
  function cell(queue, measure) {
    const isSet = measures[measure].includes(queue);
    const next = isSet ? measures[measure].filter((other) => other !== queue) : [...measures[measure], queue];
    return html`<td><label class="checkbox"><input type="checkbox" aria-label="${queueName(queue)}: ${t(`measure-${measure}`)}" checked=${isSet}
      onChange=${() => onChange({ ...measures, [measure]: next })} /></label></td>`;
  }
  return html`<div class="measures"><table class="table">
    <thead><tr>
      <th scope="col">${t("queue")}</th>${MEASURES.map((measure) => html`<th scope="col">${t(`measure-${measure}`)}</th>`)}
    </tr></thead>
    <tbody>${queues.map(
      (queue) => html`<tr key=${queue}>
        <th scope="row"><span class="cell">${queueName(queue)}</span></th>${MEASURES.map((measure) => cell(queue, measure))}
      </tr>`,
    )}</tbody>
  </table></div>`;
}

/** @param {{playbook: incidents.Playbook, queues: string[], reload: () => void, onClose: () => void}} props */
function Editor({ playbook, queues, reload, onClose }) {
  const isNew = playbook === BLANK;
  const [measures, setMeasures] = useState(measuresOf(playbook));
  const name = { required: true, pattern: "[A-Za-z0-9_\\-]{1,64}" };
  const texts = [
    field("name", t("name"), { hint: t("nameHint"), attributes: name, when: () => isNew }),
    field("description", t("description"), {
      attributes: { maxlength: LIMITS["incidents.Playbook.description.bytes"] },
    }),
  ];
  const flags = [
    field("offerCallbacks", t("offerCallbacks"), { kind: "flag" }),
    field("askToReturnLater", t("askToReturnLater"), { kind: "flag" }),
  ];
  const draft = useDraft(playbook, [...texts, ...flags]);
  async function submit() {
    const request = { requestId: newId(), playbook: { ...draft.values, ...fromMeasures(measures) } };
    await connection.call("IncidentService/SetPlaybook", request).finally(reload);
    toast(common("saved"));
  }
  // A queue that no longer exists stays in the table, so that it can be cleared.
  const rows = [...new Set([...queues, ...Object.values(measuresOf(playbook)).flat()])];
  const title = isNew ? t("newPlaybook") : t("playbookNamed", { name: playbook.name });
  return html`<${Dialog} wide title=${title} onSubmit=${submit} onClose=${onClose}>
    <${Controls} fields=${texts} draft=${draft} />
    <${MeasureTable} queues=${rows} measures=${measures} onChange=${setMeasures} />
    <p class="muted sm">${t("measuresHint")}</p>
    <div><${Controls} fields=${flags} draft=${draft} /></div>
  <//>`;
}

export function Playbooks() {
  const query = useChoices();
  /** @param {incidents.Playbook} playbook */
  const edit = (playbook) =>
    showDialog(
      (onClose) =>
        html`<${Editor} playbook=${playbook} queues=${query.data?.queues ?? []} reload=${query.reload} onClose=${onClose} />`,
    );
  /** @param {string} name */
  const remove = (name) =>
    confirmAction(t("deletePlaybookTitle", { name }), t("deletePlaybookText"), t("delete"), () =>
      connection.call("IncidentService/DeletePlaybook", { requestId: newId(), name }).then(query.reload),
    );
  /** @param {incidents.Playbook} playbook */
  function card(playbook) {
    const { name, description } = playbook;
    /** @type {import("../components/menu.js").MenuItems} */
    const items = [
      { label: t("edit"), icon: "pencil", onSelect: () => edit(playbook) },
      { label: t("delete"), icon: "trash-2", onSelect: () => remove(name) },
    ];
    const menu = html`<${Menu} class="btn small square ghost" label=${common("actionsFor", { name })} items=${items}>
      ${icon("ellipsis")}
    <//>`;
    return html`<${Card} key=${name} title=${name} actions=${menu}>
      ${description && html`<p class="soft wrap">${plain(description)}</p>`}<${Effects} playbook=${playbook} />
    <//>`;
  }
  const actions = query.data && html`<${AddButton} label=${t("newPlaybook")} onClick=${() => edit(BLANK)} />`;
  return html`<${Page} title=${t("playbooks")} text=${t("playbooksText")} parent=${listLink()} actions=${actions}>
    ${whenLoaded(query, ({ playbooks }) =>
      playbooks.length > 0
        ? html`<div class="gallery">${playbooks.map(card)}</div>`
        : html`<div class="card"><${Empty} icon="zap" title=${t("noPlaybooks")} text=${t("noPlaybooksText")} /></div>`,
    )}
  <//>`;
}
