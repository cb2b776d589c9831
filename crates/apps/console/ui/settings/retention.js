// How long each class of data is kept.

import { field, useDraft } from "../components/draft.js";
import { confirmAction } from "../components/form-dialogs.js";
import { t as common } from "../components/messages.js";
import { Page, PageForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { toast } from "../components/toast.js";
import { ApiError } from "../lib/connect.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";

/** Returns each period's field in the API, its name, and when it starts. */
function classes() {
  return [
    { key: "transcriptDays", title: t("retainTranscripts"), text: t("retainTranscriptsText") },
    { key: "ticketDays", title: t("retainTickets"), text: t("retainTicketsText") },
    { key: "profileDays", title: t("retainProfiles"), text: t("retainProfilesText") },
    { key: "fileDays", title: t("retainFiles"), text: t("retainFilesText") },
    { key: "reportDays", title: t("retainReports"), text: t("retainReportsText") },
    { key: "auditDays", title: t("audit"), text: t("retainAuditText") },
  ];
}

/** @typedef {Record<string, {forever: boolean, days?: number}>} Periods */

async function load() {
  const { settings, revision } = await connection.call("RetentionService/GetRetentionSettings", {});
  const periods = classes().map(({ key }) => {
    const days = Number(Object(settings)[key] ?? 0);
    return [key, { forever: days === 0, days: days || undefined }];
  });
  return { revision, periods: /** @type {Periods} */ (Object.fromEntries(periods)) };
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
        attributes: { required: true, min: 1, max: 36_500 },
        when: (values) => !Object(values)[key].forever,
      }),
    ],
  }));
  const draft = useDraft(
    stored.periods,
    groups.flatMap(({ fields }) => fields),
  );
  async function save() {
    const settings = Object.fromEntries(classes().map(({ key }) => [key, daysOf(draft.values, key)]));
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
    const list = shortened.map(({ key, title }) => t("olderThan", { title, count: daysOf(draft.values, key) }));
    confirmAction(t("shortenTitle"), t("shortenText", { list: list.join(", ") }), t("shortenSubmit"), save);
  }
  return html`<${PageForm} groups=${groups} draft=${draft} submitLabel=${common("save")} onSubmit=${submit} />`;
}

export function Retention() {
  return html`<${Page} title=${t("retention")} text=${t("retentionText")}>
    ${whenLoaded(useQuery(load, []), (initial) => html`<${RetentionForm} initial=${initial} />`)}
  <//>`;
}
