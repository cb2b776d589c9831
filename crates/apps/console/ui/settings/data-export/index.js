// The data export: the result of the latest export, and the form for its destinations and schedule.

import { navigate } from "../../app/router.js";
import { field } from "../../components/forms/draft.js";
import { confirmAction } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { badge, list } from "../../components/list.js";
import { Page, PageSection, RevisionForm } from "../../components/page.js";
import { ErrorBanner, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toast, toastError } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { DAY_MS } from "../../lib/dates.js";
import { dateTime, number } from "../../lib/format.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { cellName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { cellGroups, intervalOptions, loadPlaces, placeFields, toDestinations } from "../backups/destinations.js";
import { t as backups } from "../backups/messages.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";

/** @typedef {Awaited<ReturnType<typeof load>>["settings"]} Form */

const PATH = "/settings/export/reports";
const REFRESH_MS = 2_000;
const HOUR_MS = 3_600_000;
const INTERVALS_MS = [HOUR_MS / 4, HOUR_MS, 6 * HOUR_MS, DAY_MS];

async function load() {
  const { settings, revision } = await connection.call("DataExportService/GetDataExport", {});
  const { places, ...cluster } = await loadPlaces(settings);
  const intervalMs = String(settings?.destination ? settings.intervalMs : HOUR_MS);
  return { settings: { ...places, intervalMs }, revision, ...cluster };
}

/** @param {Form} form @param {Int64} revision @param {Form} stored */
async function save(form, revision, stored) {
  const settings = { ...(await toDestinations(form, stored)), intervalMs: Number(form.intervalMs) };
  await connection.call("DataExportService/SetDataExportSettings", { requestId: newId(), settings, revision });
}

/** @param {Awaited<ReturnType<typeof load>>} stored @returns {import("../../components/page.js").FieldGroup[]} */
function fieldGroups(stored) {
  const options = intervalOptions(Number(stored.settings.intervalMs), INTERVALS_MS);
  const examples = { directory: "/srv/antiphon-export", bucket: "s3://acme-analytics/antiphon" };
  return [
    {
      title: backups("defaultDestination"),
      text: t("destinationText"),
      fields: placeFields(["main"], [], stored, examples),
    },
    { title: backups("schedule"), text: t("scheduleText"), fields: [field("intervalMs", t("interval"), { options })] },
    ...cellGroups(stored, examples),
  ];
}

export function ConfigureDataExport() {
  const query = useQuery(load, []);
  return html`<${Page} title=${backups("configure")} parent=${{ href: PATH, title: t("title") }}>
    ${whenLoaded(
      query,
      (stored) => html`<${RevisionForm} groups=${fieldGroups(stored)} initial=${stored} load=${load}
        save=${(/** @type {Form} */ form, /** @type {Int64} */ revision) => save(form, revision, stored.settings)} onSaved=${() => navigate(PATH)} />`,
    )}
  <//>`;
}

/** @param {backup.GetDataExportResponse} current @param {(url: string) => void} adopt */
function notices({ settings, running, paused, nextWallMs, parts }, adopt) {
  if (!settings?.destination) return null;
  const failed = parts.find(({ error }) => error);
  const warning = paused ? t("paused") : Number(settings.intervalMs) === 0 && t("unscheduled");
  return html`${warning && html`<div class="banner warn">${icon("triangle-alert")}<p class="grow wrap">${warning}</p></div>`}
    ${
      failed &&
      html`<div class="banner bad" role="alert">
        ${icon("circle-alert")}<p class="grow wrap" lang="en">${plain(failed.error)}</p>
        ${failed.unmarked && html`<button type="button" class="btn small" onClick=${() => adopt(failed.url)}>${backups("adopt")}</button>`}
      </div>`
    }
    <p class="muted" role="status">${running ? backups("running") : Number(nextWallMs) > 0 && t("nextAt", { time: dateTime(nextWallMs) })}</p>`;
}

/** @param {backup.GetDataExportResponse} current */
function results({ settings, parts }) {
  return list({
    label: t("title"),
    rows: parts,
    name: (part) => part.group,
    columns: [
      [t("source"), ({ group }) => (group === "control" ? t("names") : `${cellName(group)} (${group})`)],
      [shared("status"), ({ error }) => (error ? badge(backups("failed"), "bad") : badge(backups("complete"), "ok"))],
      [t("completeUpTo"), (part) => dateTime(part.completeWallMs)],
      [t("filesWritten"), (part) => number(part.changedFiles)],
      [backups("destination"), (part) => part.url],
    ],
    empty: { icon: "download", title: t(settings?.destination ? "noExports" : "unconfigured") },
  });
}

export function DataExport() {
  const query = useQuery(
    (signal) => connection.call("DataExportService/GetDataExport", {}, { signal }),
    [],
    REFRESH_MS,
  );
  const action = useAction();
  const canRun = !!query.data?.settings?.destination && !query.data.running && !query.data.paused;
  async function run(adoptUrl = "") {
    await connection.call("DataExportService/RunDataExport", { requestId: newId(), adoptUrl });
    toast(t("started"));
    query.reload();
  }
  const adopt = (/** @type {string} */ url) =>
    confirmAction(backups("adoptQuestion"), t("adoptText", { url }), backups("adopt"), () => run(url));
  const actions = html`<a class="btn" href="${PATH}/configure">${icon("sliders-horizontal")}${backups("configure")}</a>
    <button type="button" class="btn primary" aria-disabled=${!canRun} aria-busy=${action.busy}
      onClick=${() => canRun && action.run(() => run().catch(toastError))}>${icon("upload")}${t("exportNow")}</button>`;
  return html`<${PageSection} title=${t("title")} text=${t("intro")} actions=${actions}>
    ${whenLoaded(query, (current) => html`<${ErrorBanner} error=${query.error} />${notices(current, adopt)}${results(current)}`)}
  <//>`;
}
