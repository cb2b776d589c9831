// How long each class of data is kept.

import { field, useDraft } from "../components/forms/draft.js";
import { confirmAction } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { t as common } from "../components/messages.js";
import { Page, PageForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { toast } from "../components/toast.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t } from "./messages.js";

const PURGE_POLL_MS = 5000;

/** Returns each period's field in the API, the field that counts its expired records, its name, and when it starts. */
function classes() {
  return [
    { key: "ticketDays", counted: "tickets", title: t("retainTickets"), text: t("retainTicketsText") },
    { key: "profileDays", counted: "profiles", title: t("retainProfiles"), text: t("retainProfilesText") },
    { key: "fileDays", counted: "files", title: t("retainFiles"), text: t("retainFilesText") },
    { key: "reportDays", counted: "reports", title: t("retainReports"), text: t("retainReportsText") },
    { key: "auditDays", counted: "audit", title: t("audit"), text: t("retainAuditText") },
  ];
}

/** @typedef {Record<string, {forever: boolean, days?: number, hours?: number}>} Periods */

async function load() {
  const { settings, revision } = await connection.call("RetentionService/GetRetentionSettings", {});
  const periods = classes().map(({ key }) => {
    const days = Number(Object(settings)[key] ?? 0);
    return [key, { forever: days === 0, days: days || undefined }];
  });
  const purge = { forever: false, hours: settings?.purgeHours };
  return { revision, periods: /** @type {Periods} */ ({ ...Object.fromEntries(periods), purge }) };
}

/** Returns a period in days, or 0 for forever. @param {Periods} periods @param {string} key */
function daysOf(periods, key) {
  return periods[key]?.forever ? 0 : (periods[key]?.days ?? 0);
}

/** @param {{initial: Awaited<ReturnType<typeof load>>}} props */
function RetentionForm({ initial }) {
  const [stored, setStored] = useState(initial);
  const groups = classes().map(({ key, title, text }) => ({
    title,
    text,
    fields: [
      field([key, "forever"], t("keepForever"), { kind: "flag" }),
      field([key, "days"], t("deleteAfterDays"), {
        kind: "number",
        attributes: { required: true, min: 1, max: LIMITS["retention.RetentionSettings.ticket_days.max"] },
        when: (values) => !Object(values)[key].forever,
      }),
    ],
  }));
  groups.push({
    title: t("purge"),
    text: t("purgeText"),
    fields: [
      field(["purge", "hours"], t("purgeHours"), {
        kind: "number",
        attributes: { required: true, min: 1, max: LIMITS["retention.RetentionSettings.purge_hours.max"] },
      }),
    ],
  });
  const draft = useDraft(
    stored.periods,
    groups.flatMap(({ fields }) => fields),
  );
  const draftDays = () => Object.fromEntries(classes().map(({ key }) => [key, daysOf(draft.values, key)]));
  async function save() {
    const settings = { ...draftDays(), purgeHours: draft.values.purge?.hours };
    const request = { requestId: newId(), settings, revision: stored.revision };
    try {
      await connection.call("RetentionService/SetRetentionSettings", request);
    } catch (error) {
      if (!(error instanceof ApiError && error.reason === "CONFLICT")) throw error;
      setStored(await load());
      throw new ApiError({ message: common("revisionConflict") });
    }
    setStored(await load());
    draft.reset();
    toast(common("saved"));
  }
  async function submit() {
    const shortened = classes().filter(
      ({ key }) => (daysOf(draft.values, key) || Infinity) < (daysOf(stored.periods, key) || Infinity),
    );
    if (shortened.length === 0) return save();
    const { expired } = await connection.call("RetentionService/GetRetentionSettings", { proposed: draftDays() });
    const list = shortened.map(({ key, title }) => t("olderThan", { title, count: daysOf(draft.values, key) }));
    const texts = [t("shortenText", { list: list.join(", ") })];
    for (const { counted, title } of shortened)
      texts.push(t("shortenRecords", { title, count: Number(Object(expired)[counted] ?? 0) }));
    if (expired?.missingCells?.length) texts.push(t("shortenPartial"));
    confirmAction(t("shortenTitle"), texts.join(" "), t("shortenSubmit"), save);
  }
  return html`<${PageForm} groups=${groups} draft=${draft} submitLabel=${common("save")} onSubmit=${submit} />`;
}

/** Says whether erased or redacted data is still on a disk, and on which nodes. */
function PurgeStatus() {
  const { data, reload } = useQuery(() => connection.call("RetentionService/GetPurgeStatus", {}), [], PURGE_POLL_MS);
  if (!data || !Number(data.dueWallMs)) return null;
  const behind = (data.nodes ?? []).filter((node) => Number(node.completed ?? 0) < Number(data.started ?? 0));
  const names = behind.map(({ node = "", isReachable }) => (isReachable ? node : t("purgeUnreachable", { node })));
  const due = { time: dateTime(data.dueWallMs) };
  async function start() {
    await connection.call("RetentionService/StartPurge", { requestId: newId() });
    reload();
  }
  const confirm = () => confirmAction(t("purgeQuestion"), t("purgeQuestionText"), t("purgeNow"), start);
  return html`<div class="banner ${data.isOverdue ? "bad" : "warn"}" role="status">
    ${icon("triangle-alert")}
    <p class="grow wrap">
      ${data.isOverdue ? t("purgeOverdue", due) : t("purgeWaiting", due)}${" "}
      ${names.length > 0 && t("purgeNodes", { nodes: names.join(", ") })}
    </p>
    ${names.length === 0 && html`<button type="button" class="btn" onClick=${confirm}>${t("purgeNow")}</button>`}
  </div>`;
}

export function Retention() {
  return html`<${Page} title=${t("retention")} text=${t("retentionText")}>
    <${PurgeStatus} />
    ${whenLoaded(useQuery(load, []), (initial) => html`<${RetentionForm} initial=${initial} />`)}
  <//>`;
}
