// The backups page: the list, the restore command and the recovery key.

import { Dialog } from "../../components/dialog.js";
import { Copyable, confirmAction, showDialog, showSecret } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { badge, list } from "../../components/list.js";
import { Page, Panel } from "../../components/page.js";
import { ErrorBanner, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toast, toastError } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { UNKNOWN, dateTime, number } from "../../lib/format.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { userName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { Configure } from "./configure.js";
import { t } from "./messages.js";
import { BackupSummary, PATH, RestoredBanner, isComplete, isRunning, isUsable, loadBackups } from "./state.js";

/** @typedef {import("./state.js").Backups} Backups */

const REFRESH_MS = 2_000;
const SIZE_UNITS = ["kilobyte", "megabyte", "gigabyte", "terabyte"];
const BADGES = /** @type {const} */ ({
  BACKUP_STATE_RUNNING: ["running", "accent"],
  BACKUP_STATE_COMPLETE: ["complete", "ok"],
  BACKUP_STATE_FAILED: ["failed", "bad"],
  VERIFICATION_STATE_RUNNING: ["running", "accent"],
  VERIFICATION_STATE_PASSED: ["passed", "ok"],
  VERIFICATION_STATE_FAILED: ["failed", "bad"],
});

/** @param {backup.BackupState | backup.VerificationState} state */
function stateBadge(state) {
  if (state === "BACKUP_STATE_UNSPECIFIED" || state === "VERIFICATION_STATE_UNSPECIFIED") return UNKNOWN;
  return badge(t(BADGES[state][0]), BADGES[state][1]);
}

/** @param {backup.BackupPart[]} parts @param {"sizeBytes" | "uploadedBytes"} key */
function totalSize(parts, key) {
  if (parts.length === 0) return UNKNOWN;
  const bytes = parts.reduce((sum, part) => sum + Number(part[key]), 0);
  const power = Math.max(
    0,
    SIZE_UNITS.findLastIndex((_, at) => bytes >= 1000 ** (at + 1)),
  );
  return number(bytes / 1000 ** (power + 1), { style: "unit", unit: SIZE_UNITS[power], maximumFractionDigits: 1 });
}

/** Quotes an argument for a POSIX shell. @param {string} text */
const quote = (text) => (/^[\w/:.@=+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** @param {backup.Backup} backup @param {backup.BackupSettings} [settings] */
function restoreCommand({ backupId, parts }, settings) {
  const urls = [...new Set(parts.map(({ url }) => url))];
  const destinations = [settings, ...(settings?.cells ?? [])].map((scope) => scope?.destination);
  const bucket = destinations.find(
    (destination) => destination?.url.startsWith("s3://") && urls.includes(destination.url),
  );
  const flags = [
    ...urls.map((url) => ["--from", url]),
    ["--endpoint", bucket?.endpoint],
    ["--s3-region", bucket?.region],
    ["--s3-ca-file", bucket?.caFile],
  ];
  const source = flags.flatMap(([flag, value]) => (value ? [`${flag} ${quote(value)}`] : [])).join(" ");
  return `antiphon backup restore ${backupId} ${source} --config FILE --data DIR --site SITE`;
}

/** @param {{backup: backup.Backup, settings?: backup.BackupSettings}} props */
function RestoreCommand({ backup, settings }) {
  const needsCredentials = backup.parts.some(({ url }) => url.startsWith("s3://"));
  return html`<${Copyable} key=${backup.backupId} label=${t("restoreCommand")} text=${restoreCommand(backup, settings)} />
    <p class="full muted sm">${t("restoreHint", { id: backup.recoveryKeyId })} ${needsCredentials && t("restoreS3Hint")}</p>`;
}

/** @param {backup.Backup} backup @param {backup.BackupSettings} [settings] */
function showDetails(backup, settings) {
  const facts = [
    [t("started"), dateTime(backup.startedWallMs, { second: "2-digit" })],
    [t("finished"), dateTime(backup.finishedWallMs, { second: "2-digit" })],
    [t("verified"), dateTime(backup.verifiedWallMs, { second: "2-digit" })],
    [t("encryption"), shared(backup.encrypted ? "on" : "off")],
  ];
  showDialog(
    (onClose) => html`<${Dialog} title=${t("backupNamed", { id: backup.backupId })} wide onClose=${onClose}>
      ${backup.error && html`<div class="banner bad" lang="en">${icon("circle-alert")}<p class="grow wrap">${plain(backup.error)}</p></div>`}
      <dl class="facts">${facts.map(([label, value]) => html`<dt>${label}</dt><dd>${value}</dd>`)}</dl>
      ${
        isComplete(backup) &&
        html`${list({
          label: t("parts"),
          rows: backup.parts,
          name: (part) => part.group,
          columns: [
            [t("part"), (part) => part.group],
            [t("destination"), (part) => `${part.url} (${part.node})`],
            [t("size"), (part) => totalSize([part], "sizeBytes")],
            [t("uploaded"), (part) => totalSize([part], "uploadedBytes")],
            [t("files"), (part) => number(part.files)],
          ],
          empty: { icon: "package", title: shared("nothingYet") },
        })}<${RestoreCommand} backup=${backup} settings=${settings} />`
      }
    <//>`,
  );
}

/** @param {Backups} data @param {() => void} reload */
function backupList({ backups, settings }, reload) {
  const verify = (/** @type {string} */ backupId) =>
    connection.call("BackupService/VerifyBackup", { requestId: newId(), backupId }).then(reload, toastError);
  return list({
    label: t("list"),
    rows: backups,
    name: (row) => row.backupId,
    columns: [
      [t("started"), (row) => dateTime(row.startedWallMs, { second: "2-digit" })],
      [shared("status"), (row) => stateBadge(row.state)],
      [t("requestedBy"), (row) => userName(row.requestedBy) || t("schedule")],
      [t("size"), (row) => totalSize(row.parts, "sizeBytes")],
      [t("uploaded"), (row) => totalSize(row.parts, "uploadedBytes")],
      [t("parts"), (row) => number(row.parts.length || undefined)],
      [t("verification"), (row) => stateBadge(row.verification)],
      [t("error"), (row) => row.error],
    ],
    actions: (row) => [
      { label: shared("details"), icon: "info", onSelect: () => showDetails(row, settings) },
      isComplete(row) && { label: t("verify"), icon: "badge-check", onSelect: () => verify(row.backupId) },
    ],
    empty: { icon: "package", title: t("noBackups") },
  });
}

/** @param {() => void} reload */
function rotateKey(reload) {
  // Only a retry with this ID returns the new key again.
  const requestId = newId();
  confirmAction(t("rotateQuestion"), t("rotateText"), t("rotate"), async () => {
    const { recoveryKey } = await connection.call("BackupService/RotateRecoveryKey", { requestId });
    showSecret(t("newKey"), recoveryKey);
    reload();
  });
}

/** @param {{data: Backups, reload: () => void}} props */
function Recovery({ data, reload }) {
  const latest = data.backups.find(isUsable);
  return html`${
    latest &&
    html`<${Panel} title=${t("restore")} text=${t("restoreText")}>
      <${RestoreCommand} backup=${latest} settings=${data.settings} />
    <//>`
  }
    <${Panel} title=${t("recoveryKey")} text=${t("recoveryKeyText")}>
      <div class="full row">
        <p class="grow wrap"><span class="muted">${t("fingerprint")}</span>${" "}<code>${data.recoveryKeyId || UNKNOWN}</code></p>
        <button type="button" class="btn" onClick=${() => rotateKey(reload)}>${icon("key-round")}${t("rotate")}</button>
      </div>
    <//>`;
}

/** Offers to accept a destination that lacks its mark, if that is why the last backup failed. @param {{data: Backups, reload: () => void}} props */
function AdoptButton({ data, reload }) {
  const adoptUrl = data.backups[0]?.unmarkedUrl;
  if (!adoptUrl) return null;
  const adopt = () =>
    confirmAction(t("adoptQuestion"), t("adoptText", { url: adoptUrl }), t("adopt"), async () => {
      await connection.call("BackupService/CreateBackup", { requestId: newId(), adoptUrl });
      toast(t("created"));
      reload();
    });
  return html`<button type="button" class="btn" onClick=${adopt}>${t("adopt")}</button>`;
}

function Overview() {
  const query = useQuery(loadBackups, [], REFRESH_MS);
  const creation = useAction();
  const canCreate = !!query.data?.settings?.destination && !query.data.backups.some(isRunning);
  async function create() {
    await connection.call("BackupService/CreateBackup", { requestId: newId() });
    toast(t("created"));
    query.reload();
  }
  const actions = html`<a class="btn" href="${PATH}/configure">${icon("sliders-horizontal")}${t("configure")}</a>
    <button type="button" class="btn primary" aria-disabled=${!canCreate} aria-busy=${creation.busy}
      onClick=${() => canCreate && creation.run(() => create().catch(toastError))}>${icon("upload")}${t("backUpNow")}</button>`;
  return html`<${Page} title=${t("backups")} actions=${actions}>
    ${whenLoaded(
      query,
      (data) => html`<${ErrorBanner} error=${query.error} /><${RestoredBanner} query=${query} />
        <${BackupSummary} data=${data}><${AdoptButton} data=${data} reload=${query.reload} /><//>
        <div class="backup-list">${backupList(data, query.reload)}</div>
        <${Recovery} data=${data} reload=${query.reload} />`,
    )}
  <//>`;
}

/** @param {{record?: string}} props */
export function Backups({ record }) {
  return html`<${record ? Configure : Overview} />`;
}
