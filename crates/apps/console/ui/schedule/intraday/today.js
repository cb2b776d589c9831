// The supervisor's tab: live adherence, requests, overtime, call-ins and the payroll export.

import { Dialog } from "../../components/dialog.js";
import { ExportButton } from "../../components/export.js";
import { Checkbox, Field } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { MeasureLink } from "../../components/measure-link.js";
import { t as common } from "../../components/messages.js";
import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../../components/states.js";
import { Avatar, plain } from "../../components/text/text.js";
import { toast } from "../../components/toast.js";
import { connection } from "../../lib/api/connection.js";
import { saveCsv } from "../../lib/download.js";
import { UNKNOWN, duration, percent } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { cellNames, siteName } from "../../lib/names.js";
import { html, useState } from "../../lib/preact.js";
import { t } from "./messages.js";
import { Requests, createRequest, label, useRequests } from "./requests.js";
import { BROWSER_ZONE, localTime, wallMs } from "./time.js";

const QUARTER_MS = 900_000;

/** @typedef {{site: string, timeZone: string, onClose: () => void}} DialogProps */

/** Offers overtime, or calls in a reserve agent. @param {DialogProps & {isCallIn: boolean}} props */
function CoverDialog({ site, timeZone, isCallIn, onClose }) {
  const next = Math.ceil(connection.now() / QUARTER_MS) * QUARTER_MS;
  const [times, setTimes] = useState({
    from: localTime(next, timeZone),
    until: localTime(next + 8 * QUARTER_MS, timeZone),
  });
  const [recipients, setRecipients] = useState(/** @type {string[]} */ ([]));
  const period = () => ({
    startWallMs: times.from ? wallMs(times.from, timeZone) : 0,
    endWallMs: times.until ? wallMs(times.until, timeZone) : 0,
  });
  const query = useQuery(
    (signal) => connection.call("IntradayService/ListCoverCandidates", { site, ...period() }, { signal }),
    [times],
  );
  const timeField = (
    /** @type {"from" | "until"} */ name,
  ) => html`<${Field} label=${t(name)} type="datetime-local" step="900" required value=${times[name]}
    onChange=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => {
      setTimes({ ...times, [name]: event.currentTarget.value });
      setRecipients([]);
    }} />`;
  const toggle = (/** @type {string} */ id) =>
    setRecipients(
      isCallIn ? [id] : recipients.includes(id) ? recipients.filter((other) => other !== id) : [...recipients, id],
    );
  const submit = (/** @type {Record<string, string>} */ { note }) =>
    createRequest({
      kind: isCallIn ? "SHIFT_REQUEST_KIND_CALL_IN" : "SHIFT_REQUEST_KIND_OVERTIME",
      recipients,
      note,
      ...period(),
    });
  return html`<${Dialog} title=${t(isCallIn ? "callIn" : "offerOvertime")} description="${t(isCallIn ? "callInHelp" : "overtimeHelp")} ${t("timesIn", { timeZone })}"
    submitLabel=${t("send")} disabled=${recipients.length === 0} onSubmit=${submit} onClose=${onClose}>
    ${timeField("from")}${timeField("until")}
    ${
      query.error
        ? html`<${ErrorBanner} error=${query.error} />`
        : whenLoaded(query, ({ candidates }) => {
            const shown = candidates.filter((candidate) => candidate.reserve || !isCallIn);
            return shown.length === 0
              ? html`<p class="muted">${t("noCandidates")}</p>`
              : html`<div class="candidates" role="group" aria-label=${t("agent")}>
                ${shown.map(
                  ({ agent, obstacle }) =>
                    agent &&
                    html`<div key=${agent.id}>
                      <${Checkbox} type=${isCallIn ? "radio" : "checkbox"} name="agent" label="${agent.displayName} (${siteName(agent.site)})" disabled=${!!obstacle}
                        checked=${recipients.includes(agent.id)} onChange=${() => toggle(agent.id)} />
                      ${obstacle && html`<small class="muted">${plain(obstacle)}</small>`}
                    </div>`,
                )}
              </div>`;
          })
    }
    <${Field} label=${t("note")} name="note" maxlength="160" autocomplete="off" />
  <//>`;
}

/** @param {DialogProps} props */
function PayrollDialog({ site, timeZone, onClose }) {
  const today = localTime(connection.now(), timeZone).slice(0, 10);
  async function submit(/** @type {Record<string, string>} */ { firstDate, lastDate }) {
    const { csv, missingSites, sample } = await connection.call("IntradayService/ExportPayroll", {
      firstDate,
      lastDate,
      site,
    });
    saveCsv(csv, `payroll-${firstDate}-${lastDate}${sample ? "-sample" : ""}.csv`);
    if (missingSites.length > 0) toast(common("partial", { cells: cellNames(missingSites) }), "bad");
  }
  return html`<${Dialog} title=${t("payroll")} description=${t("payrollHelp")} submitLabel=${t("download")} onSubmit=${submit} onClose=${onClose}>
    <${Field} label=${t("firstDate")} name="firstDate" type="date" required defaultValue="${today.slice(0, 8)}01" />
    <${Field} label=${t("lastDate")} name="lastDate" type="date" required defaultValue=${today} />
  <//>`;
}

/** @param {workforce.AgentAdherence} row */
function adherenceRow({ agent, activity, status, deviatingSinceWallMs, today }) {
  const since = Number(deviatingSinceWallMs);
  return html`<tr key=${agent?.id} class=${since ? "flagged bad" : ""}>
    <th scope="row"><span class="row"><${Avatar} name=${agent?.displayName ?? ""} size="s" />${plain(agent?.displayName ?? "")}<span class="muted">${siteName(agent?.site)}</span></span></th>
    <td>${activity === "SCHEDULED_ACTIVITY_UNSPECIFIED" ? t("noShift") : label(activity)}</td>
    <td>${status === "OBSERVED_STATUS_UNSPECIFIED" ? UNKNOWN : label(status)}</td>
    <td>${since > 0 && html`<span class="badge bad">${duration(connection.now() - since)}</span>`}</td>
    <td class="n">${percent(today)}</td>
  </tr>`;
}

/** @param {{site?: string}} props Without `site`, it shows every site. */
export function Intraday({ site = "" }) {
  const [dialog, setDialog] = useState("");
  const query = useQuery(
    (signal) => connection.call("IntradayService/GetAdherence", { site }, { signal }),
    [site],
    10_000,
  );
  // Requests can be answered even if the adherence, which names the schedule's time zone, cannot be read.
  const timeZone = query.data?.timeZone ?? (query.error ? BROWSER_ZONE : "");
  const requests = useRequests(false);
  const reload = () => {
    query.reload();
    requests.reload();
  };
  const props = {
    site,
    timeZone,
    onClose: () => {
      setDialog("");
      reload();
    },
  };
  return html`<div class="content intraday">
    <div class="row tools">
      <button type="button" class="btn" disabled=${!query.data} onClick=${() => setDialog("overtime")}>${icon("clock")}${t("offerOvertime")}</button>
      <button type="button" class="btn" disabled=${!query.data} onClick=${() => setDialog("callIn")}>${icon("bell")}${t("callIn")}</button>
      <button type="button" class="btn" disabled=${!query.data} onClick=${() => setDialog("payroll")}>${icon("download")}${t("payroll")}</button>
      <span class="end muted">${timeZone && t("timesIn", { timeZone })}</span>
    </div>
    <section class="card" aria-label=${t("adherence")}>
      <header><h2>${t("adherence")}</h2>${query.data?.sample && html`<span class="badge outline">${common("sampleData")}</span>`}
        ${!!query.data?.agents.length && html`<${ExportButton} class="end" name=${t("adherence")} />`}</header>
      ${query.data && html`<${ErrorBanner} error=${query.error} /><${PartialBanner} cells=${query.data.missingSites} />`}
      ${whenLoaded(query, ({ agents }) =>
        agents.length === 0
          ? html`<${Empty} icon="calendar" title=${t("noneScheduled")} />`
          : html`<div class="scroll" tabindex="0" role="group" aria-label=${t("adherence")}><table class="table">
            <thead><tr><th>${t("agent")}</th><th>${t("scheduled")}</th><th>${t("status")}</th><th>${t("deviating")}</th><th class="n"><${MeasureLink} id="adherence">${t("adherenceToday")}<//></th></tr></thead>
            <tbody>${agents.map(adherenceRow)}</tbody>
          </table></div>`,
      )}
      <footer class="muted sm">${t("adherenceHelp")}</footer>
    </section>
    ${timeZone && html`<${Requests} query=${requests} timeZone=${timeZone} onChange=${reload} />`}
    ${dialog === "payroll" ? html`<${PayrollDialog} ...${props} />` : dialog && html`<${CoverDialog} isCallIn=${dialog === "callIn"} ...${props} />`}
  </div>`;
}
