// The settings page for opening hours and shifts.

import { navigate, route } from "../../app/router.js";
import { valueAt } from "../../components/forms/draft.js";
import { list } from "../../components/list.js";
import { t as common } from "../../components/messages.js";
import { copyIdItem, renameItem } from "../../components/forms/naming.js";
import { AddButton, Page } from "../../components/page.js";
import { Empty, whenLoaded } from "../../components/states.js";
import { hoursName, queueName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { namesIn, useRouting } from "../routing/config.js";
import { removeEntry } from "../routing/entries.js";
import { t as routingText } from "../routing/messages.js";
import { HoursForm, queuesWith } from "./form.js";
import { t } from "./messages.js";

const PATH = "/settings/hours";

/** @param {string} name */
const href = (name) => `${PATH}/${encodeURIComponent(name)}`;

/** @param {unknown} config @param {() => void} reload */
function hoursList(config, reload) {
  return list({
    label: routingText("hours"),
    rows: namesIn(config, "hours"),
    name: hoursName,
    href,
    columns: [
      [routingText("name"), (name) => hoursName(name)],
      [routingText("timeZone"), (name) => String(valueAt(config, ["hours", name, "time_zone"]))],
      [routingText("queues"), (name) => queuesWith(config, name).map(queueName).join(", ")],
    ],
    actions: (name) => [
      { label: shared("edit"), icon: "pencil", onSelect: () => navigate(href(name)) },
      renameItem("hours", name),
      copyIdItem(name),
      { label: common("remove"), icon: "trash-2", onSelect: () => removeEntry("hours", name, hoursName(name), reload) },
    ],
    empty: { icon: "clock", title: shared("nothingYet"), text: t("noHoursText") },
  });
}

/** @param {{record?: string}} props */
export function OpeningHours({ record }) {
  const query = useRouting();
  const title = routingText("hours");
  if (!record && !route.value.query.has("new")) {
    const add = html`<${AddButton} label=${t("add")} onClick=${() => navigate(`${PATH}?new`)} />`;
    return html`<${Page} title=${title} text=${t("intro")} actions=${add}>
      ${whenLoaded(query, ({ config }) => hoursList(config, query.reload))}
    <//>`;
  }
  return html`<${Page} title=${record ? hoursName(record) : t("add")} parent=${{ href: PATH, title }}>
    ${whenLoaded(query, (routing) =>
      record && !valueAt(routing.config, ["hours", record])
        ? html`<${Empty} icon="search" tone="neutral" title=${routingText("notFound")} />`
        : html`<${HoursForm} routing=${routing} name=${record} onDone=${() => navigate(PATH)} />`,
    )}
  <//>`;
}
