// The state of the backups, and the two banners that the backups page and the cluster screen share.

import { Dialog } from "../../components/dialog.js";
import { icon } from "../../components/icon.js";
import { plain } from "../../components/text/text.js";
import { toast } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { dateTime, duration } from "../../lib/format.js";
import { html, useState } from "../../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {backup.GetBackupSettingsResponse & backup.ListBackupsResponse} Backups */
/** @typedef {keyof typeof TONES} Condition */

export const PATH = "/settings/backups";
/** The number of intervals after which the last complete backup is stale. */
const STALE_INTERVALS = 2;
const CLOCK_TOLERANCE_MS = 60_000;
const TONES = {
  unconfigured: "warn",
  failing: "bad",
  damaged: "bad",
  partial: "bad",
  missing: "warn",
  stale: "bad",
  paused: "warn",
  unscheduled: "warn",
  current: "ok",
};

/** @param {AbortSignal} signal @returns {Promise<Backups>} */
export async function loadBackups(signal) {
  const [settings, backups] = await Promise.all([
    connection.call("BackupService/GetBackupSettings", {}, { signal }),
    connection.call("BackupService/ListBackups", {}, { signal }),
  ]);
  return { ...settings, ...backups };
}

/** @param {backup.Backup} backup */
export const isComplete = ({ state }) => state === "BACKUP_STATE_COMPLETE";

/** @param {backup.Backup} backup */
export const isUsable = (backup) => isComplete(backup) && backup.verification !== "VERIFICATION_STATE_FAILED";

/** @param {backup.Backup} backup */
export const isRunning = ({ state }) => state === "BACKUP_STATE_RUNNING";

/** A backup contains what was written before it started. @param {backup.Backup} backup */
const ageMs = ({ startedWallMs }) => connection.now() - Number(startedWallMs);

/** The age of a backup from the future, which a wrong clock made, is unknown. @param {backup.Backup} backup */
const hasAge = (backup) => ageMs(backup) > -CLOCK_TOLERANCE_MS;

/** Returns what an admin should know first, with the server's error if there is one. @param {Backups} data @returns {[Condition, string?]} */
function conditionOf({ settings, backups, pausedAfterRestore }) {
  const [ended, complete] = [backups.find((backup) => !isRunning(backup)), backups.find(isComplete)];
  const intervalMs = Number(settings?.intervalMs);
  if (!settings?.destination) return ["unconfigured"];
  if (ended && ended !== complete) return ["failing", ended.error];
  if (complete?.verification === "VERIFICATION_STATE_FAILED") return ["damaged", complete.error];
  if (complete?.error) return ["partial", complete.error];
  if (pausedAfterRestore) return ["paused"];
  if (!complete) return ["missing"];
  if (intervalMs === 0) return ["unscheduled"];
  return [!hasAge(complete) || ageMs(complete) > STALE_INTERVALS * intervalMs ? "stale" : "current"];
}

/** Says whether the data is protected. `children` appear at its end. @param {{data: Backups, children?: import("../../lib/preact.js").Children}} props */
export function BackupSummary({ data, children }) {
  const [condition, error] = conditionOf(data);
  const [tone, usable] = [TONES[condition], data.backups.filter(hasAge).find(isUsable)];
  const facts = [
    usable ? t("lastAge", { age: duration(Math.max(0, ageMs(usable)), "long") }) : t("lastNone"),
    Number(data.nextWallMs) > 0 && t("nextAt", { time: dateTime(data.nextWallMs) }),
  ];
  return html`<section class="banner backup-summary ${tone}" aria-label=${t("summary")}>
    ${icon(tone === "ok" ? "shield-check" : "triangle-alert")}
    <div class="grow wrap">
      <p role="status"><strong>${t(`${condition}Headline`)}</strong></p>
      ${error && html`<p class="sm" lang="en">${plain(error)}</p>`}
      <p class="soft sm">${condition === "unconfigured" ? t("unconfiguredText") : facts.filter(Boolean).join(" · ")}</p>
    </div>
    ${children}
  </section>`;
}

/** Shows that a restored cluster sends nothing, or shows nothing. @param {{query: import("../../lib/hooks.js").Query<Backups>}} props */
export function RestoredBanner({ query }) {
  const [requestId, setRequestId] = useState("");
  const id = query.data?.pausedAfterRestore;
  async function resume() {
    await connection.call("BackupService/ResumeOutbound", { requestId });
    toast(t("resumed"));
    query.reload();
  }
  if (!id) return null;
  return html`<div class="banner backup-summary bad">
      ${icon("pause")}
      <div class="grow wrap" role="alert"><strong>${t("restoredHeadline")}</strong><p class="soft sm">${t("restoredText", { id })}</p></div>
      <button type="button" class="btn" onClick=${() => setRequestId(newId())}>${icon("play")}${t("resume")}</button>
    </div>
    ${
      requestId &&
      html`<${Dialog} title=${t("resumeQuestion")} description=${t("resumeText")} submitLabel=${t("resume")} danger
        onSubmit=${resume} onClose=${() => setRequestId("")}>
        <div class="banner warn">${icon("triangle-alert")}<p class="grow wrap">${t("resumeWarning")}</p></div>
      <//>`
    }`;
}
