// The "Opening hours" step of the Get started page.

import { valueAt } from "../../components/forms/draft.js";
import { html } from "../../lib/preact.js";
import { HoursForm, loadSchedule, queuesWith } from "../hours/form.js";
import { WeekPicture } from "../hours/grid.js";
import { t } from "../hours/messages.js";
import { daysIn } from "../hours/model.js";
import { namesIn } from "../routing/config.js";

/** Returns the first set of hours that a queue has. The others may be shifts. @param {unknown} config */
const mainHours = (config) => namesIn(config, "hours").find((name) => queuesWith(config, name).length > 0);

/** @type {import("../step.js").Step} */
export const step = {
  async progress({ config }) {
    const name = mainHours(config);
    if (name === undefined) return { isDone: false };
    const { week, holidays } = await loadSchedule(config, name);
    const zone = String(valueAt(config, ["hours", name, "time_zone"]));
    const city = zone.slice(zone.lastIndexOf("/") + 1).replaceAll("_", " ");
    const closed = holidays.filter(({ periods }) => periods.length === 0);
    const count = closed.reduce((sum, holiday) => sum + daysIn(holiday), 0);
    const summary = [t("cityTime", { city }), count > 0 && t("closedOn", { count })].filter(Boolean).join(" · ");
    return { isDone: true, summary, detail: html`<${WeekPicture} week=${week} />` };
  },
  View({ routing, onDone }) {
    const name = mainHours(routing.config);
    return html`<${HoursForm} key=${routing.version} routing=${routing} name=${name} onDone=${onDone} />`;
  },
};
