// The week's gaps, each with a suggested fix where there is one.

import { ExportButton, toSheet } from "../components/export.js";
import { MeasureLink } from "../components/measure-link.js";
import { Empty } from "../components/states.js";
import { Avatar } from "../components/text/text.js";
import { toast, toastError } from "../components/toast.js";
import { t as incidents } from "../incidents/messages.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime, duration, percent } from "../lib/format.js";
import { queueName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t as reports } from "../reports/messages.js";
import { t as intraday } from "./intraday/messages.js";
import { t } from "./messages.js";
import { DAYS, clocks, dayName, dayOf, templateName, zoneOf } from "./week.js";

/** @typedef {import("./week.js").View} View */

const SHOWN_MAX = 20;
/** The most gaps that `GetSchedule` lists. */
const LISTED_MAX = 200;
const CAUSES = /** @type {const} */ ([
  "no_eligible_agent",
  "no_template",
  "all_working",
  "unassigned",
  "previous_week",
]);

/** @param {{view: View, fix: workforce.ScheduleFix, row: workforce.RosterRow}} props */
function Fix({ view: { week, reload }, fix, row }) {
  const [isSent, setSent] = useState(false);
  const { agent, startWallMs, endWallMs, template } = fix;
  const [isShift, isCallIn] = [fix.kind === "SCHEDULE_FIX_KIND_ADD_SHIFT", fix.kind === "SCHEDULE_FIX_KIND_CALL_IN"];
  const title = t(isShift ? "shiftFor" : isCallIn ? "callIn" : "overtimeFor", {
    name: row.displayName,
    shift: templateName(template),
  });
  // Overtime and call-ins change the published schedule.
  const canApply = isShift || week.rows.some(({ published }) => published);
  const send = () =>
    isShift
      ? connection.call("ScheduleService/SetShift", {
          requestId: newId(),
          week: week.week,
          agent,
          days: [fix.day],
          template,
          revision: row.revision,
        })
      : connection.call("IntradayService/CreateShiftRequest", {
          requestId: newId(),
          kind: isCallIn ? "SHIFT_REQUEST_KIND_CALL_IN" : "SHIFT_REQUEST_KIND_OVERTIME",
          recipients: [agent],
          startWallMs,
          endWallMs,
        });
  function apply() {
    setSent(true);
    void send()
      .then(
        () => toast(t(isShift ? "draftChanged" : "agentAsked")),
        (error) => {
          setSent(false);
          toastError(error);
        },
      )
      .then(reload);
  }
  const action = t(isShift || isCallIn ? "apply" : "offer");
  return html`<div class="fix">
    <${Avatar} name=${row.displayName} size="s" />
    <p class="grow"><span class="medium">${title}</span><br />
      <span class="muted">${clocks(fix, zoneOf(week, row.site))}, ${t(canApply ? "withinRules" : "afterPublishing")}</span></p>
    ${canApply && html`<button type="button" class="btn small" aria-label="${action}: ${title}" disabled=${isSent} onClick=${apply}>${action}</button>`}
  </div>`;
}

/** @param {workforce.ScheduleGap} gap */
const causeText = ({ cause }) => t(CAUSES.find((known) => known === cause) ?? "ruleCause");

/** @param {workforce.ScheduleGap} gap */
const shortText = ({ missing }) => t("short", { count: Math.ceil(missing - 0.01) });

/** @param {View} view */
function gapSheet({ week: { gaps }, zone }) {
  const sheet = toSheet(
    [
      [intraday("from"), (gap) => dateTime(gap.startWallMs, { timeZone: zone })],
      [intraday("until"), (gap) => dateTime(gap.endWallMs, { timeZone: zone })],
      [incidents("queue"), (gap) => queueName(gap.queue)],
      [t("gap"), shortText],
      [reports("measure-expected_service_level"), (gap) => (gap.deferredOnly ? "" : percent(gap.serviceLevel))],
      [incidents("reason"), causeText],
    ],
    { rows: gaps },
  );
  return { ...sheet, isTruncated: gaps.length >= LISTED_MAX };
}

/** @param {View} view */
export function Gaps(view) {
  const { week, zone } = view;
  const isPast = (/** @type {workforce.ScheduleGap} */ gap) => Number(Number(gap.endWallMs) <= connection.now());
  /** @param {workforce.ScheduleGap} gap */
  function item(gap) {
    const { fix } = gap;
    const row = week.rows.find((candidate) => candidate.agent === fix?.agent);
    const day = dayOf(week.week, gap.startWallMs, zone);
    // The week of a site in another time zone can begin earlier or end later than the shown one.
    const date = DAYS.includes(day) ? {} : /** @type {const} */ ({ month: "short", day: "numeric" });
    return html`<li key="${gap.queue} ${gap.startWallMs} ${fix?.agent}">
      <p class="row"><b class="grow">${dayName(week.week, day, { weekday: "short", ...date })} ${clocks(gap, zone)}</b>
        <span class="badge ${isPast(gap) ? "neutral" : "bad"}">${shortText(gap)}</span></p>
      <p class="muted sm">${queueName(gap.queue)}: ${causeText(gap)} ${!gap.deferredOnly && t("expectedLevel", { level: percent(gap.serviceLevel) })}${" "}
        ${gap.lateHours > 0 && t("lateWork", { time: duration(Math.max(60_000, gap.lateHours * 3_600_000)) })}</p>
      ${fix && row && html`<${Fix} view=${view} fix=${fix} row=${row} />`}
    </li>`;
  }
  return html`<section class="card gaps" aria-label=${t("gaps")}>
    <header><h2><${MeasureLink} id="coverage">${t("gaps")}<//></h2>
      ${
        week.gaps.length > 0 &&
        html`<span class="count danger">${week.gaps.length}</span><span class="muted sm end">${t("largestFirst")}</span>
        <${ExportButton} name="${t("gaps")} ${week.week}" load=${() => gapSheet(view)} />`
      }</header>
    ${
      week.gaps.length > 0
        ? html`<ul tabindex="0" aria-label=${t("gaps")}>${week.gaps
            .toSorted((a, b) => isPast(a) - isPast(b))
            .slice(0, SHOWN_MAX)
            .map(item)}</ul>`
        : week.coverage.length > 0
          ? html`<${Empty} icon="circle-check" tone="ok" title=${t("noGaps")} />`
          : html`<${Empty} icon="chart-column" tone="neutral" title=${t("noForecast")} />`
    }
  </section>`;
}
