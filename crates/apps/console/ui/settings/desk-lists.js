// The lists from which agents choose in the inbox.

import { field } from "../components/draft.js";
import { Page, RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { choiceLabel } from "../inbox/catalog.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

const load = () => connection.call("DeskService/GetDeskSettings", {});
/** @param {desk.DeskSettings} settings @param {Int64} revision */
const save = (settings, revision) =>
  connection.call("DeskService/SetDeskSettings", { requestId: newId(), settings, revision });

export function DeskLists() {
  const choices = (/** @type {string} */ path) => [
    field(path, t("codesAndLabels"), {
      kind: "choices",
      defaultLabel: (code) => choiceLabel({ code, label: "" }),
      hint: t("choicesHint"),
    }),
  ];
  const tags = field("suggestedTags", t("tags"), { kind: "lines", hint: t("onePerLine"), attributes: { rows: 5 } });
  const groups = [
    { title: t("dispositions"), text: t("dispositionsText"), fields: choices("dispositions") },
    { title: t("notReadyReasons"), text: t("notReadyText"), fields: choices("notReadyReasons") },
    { title: t("suggestedTags"), text: t("suggestedTagsText"), fields: [tags] },
  ];
  return html`<${Page} title=${t("deskLists")}>
    ${whenLoaded(useQuery(load, []), (initial) => html`<${RevisionForm} groups=${groups} initial=${initial} load=${load} save=${save} />`)}
  <//>`;
}
