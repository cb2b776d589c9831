// The form for the destinations, the schedule, the retention and the encryption of backups.

import { navigate } from "../../app/router.js";
import { field } from "../../components/forms/draft.js";
import { Page, RevisionForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { connection, newId } from "../../lib/api/connection.js";
import { DAY_MS } from "../../lib/dates.js";
import { useQuery } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { cellGroups, intervalOptions, loadPlaces, placeFields, toDestinations } from "./destinations.js";
import { t } from "./messages.js";
import { PATH } from "./state.js";

/** @typedef {Awaited<ReturnType<typeof load>>["settings"]} Form */

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const INTERVALS_MS = [15 * MINUTE_MS, HOUR_MS, 6 * HOUR_MS, 12 * HOUR_MS, DAY_MS, 7 * DAY_MS];
const EXAMPLES = { directory: "/var/backups/antiphon", bucket: "s3://acme-backups/antiphon" };

/** @param {Form} form @param {Int64} revision @param {Form} stored */
async function save(form, revision, stored) {
  const settings = {
    ...(await toDestinations(form, stored)),
    intervalMs: Number(form.intervalMs),
    keepLast: form.keepLast,
    keepDaily: form.keepDaily,
    unencrypted: !form.encrypt,
  };
  await connection.call("BackupService/SetBackupSettings", { requestId: newId(), settings, revision });
}

async function load() {
  const { settings, revision } = await connection.call("BackupService/GetBackupSettings", {});
  const { places, ...cluster } = await loadPlaces(settings);
  const { intervalMs, keepLast, keepDaily, unencrypted } = /** @type {backup.BackupSettings} */ (settings);
  return { settings: { intervalMs, keepLast, keepDaily, encrypt: !unencrypted, ...places }, revision, ...cluster };
}

/** @param {Awaited<ReturnType<typeof load>>} stored @returns {import("../../components/page.js").FieldGroup[]} */
function fieldGroups(stored) {
  return [
    {
      title: t("defaultDestination"),
      text: t("defaultDestinationText"),
      fields: placeFields(["main"], [], stored, EXAMPLES),
    },
    {
      title: t("scheduleAndRetention"),
      text: t("retentionText"),
      fields: [
        field("intervalMs", t("interval"), {
          options: intervalOptions(Number(stored.settings.intervalMs), INTERVALS_MS),
        }),
        field("keepLast", t("keepLast"), {
          kind: "number",
          attributes: { required: true, min: 1, max: LIMITS["backup.BackupSettings.keep_last.max"] },
        }),
        field("keepDaily", t("keepDaily"), {
          kind: "number",
          hint: t("keepDailyHint"),
          attributes: { min: 0, max: LIMITS["backup.BackupSettings.keep_daily.max"] },
        }),
      ],
    },
    { title: t("encryption"), text: t("encryptionText"), fields: [field("encrypt", t("encrypt"), { kind: "flag" })] },
    ...cellGroups(stored, EXAMPLES),
  ];
}

export function Configure() {
  const query = useQuery(load, []);
  return html`<${Page} title=${t("configure")} parent=${{ href: PATH, title: t("backups") }}>
    ${whenLoaded(
      query,
      (stored) => html`<${RevisionForm} groups=${fieldGroups(stored)} initial=${stored} load=${load}
        save=${(/** @type {Form} */ form, /** @type {Int64} */ revision) => save(form, revision, stored.settings)} onSaved=${() => navigate(PATH)} />`,
    )}
  <//>`;
}
