// The fields of the form that opens, reports, confirms and edits an incident.

import { field, named, valueAt } from "../components/forms/draft.js";
import { LANGUAGES } from "../lib/i18n.js";
import { accountName, optionsFor, queueName, siteName } from "../lib/names.js";
import { LIMITS } from "../lib/server.js";
import { t } from "./messages.js";
import { KINDS, SEVERITIES } from "./model.js";

/** @typedef {import("../components/forms/draft.js").Option} Option */
/**
 * The details, with a notice that is kept while it is switched off.
 * @typedef {incidents.IncidentDetails & {hasNotice: boolean}} Values
 */

/** Formats a moment for a `datetime-local` control, in the browser's time zone. @param {number} wallMs */
function toLocalInput(wallMs) {
  return wallMs > 0 ? new Date(wallMs - new Date(wallMs).getTimezoneOffset() * 60_000).toISOString().slice(0, 16) : "";
}

/** @param {Values} base @param {string} path @param {string} label @param {string} hint */
function timeField(base, path, label, hint) {
  const keys = path.split(".");
  return field(keys, label, {
    hint: `${hint} ${t("timeZone", { zone: Intl.DateTimeFormat().resolvedOptions().timeZone })}`,
    attributes: { type: "datetime-local", min: "2000-01-01T00:00", max: "2199-12-31T23:59" },
    read: () => toLocalInput(Number(valueAt(base, keys))),
    write: (value) => [{ path: keys, value: String(new Date(String(value)).getTime() || 0) }],
  });
}

export function summaryFields() {
  const attributes = {
    name: "title",
    required: true,
    maxlength: LIMITS["incidents.IncidentDetails.title.bytes"],
    pattern: ".*\\S.*",
  };
  return [
    field("title", t("title"), { hint: t("titleHint"), attributes }),
    field("kind", t("kind"), { options: KINDS.map((kind) => [kind, t(kind)]) }),
    field("severity", t("severity"), { options: SEVERITIES.map((severity) => [severity, t(severity)]) }),
    field("description", t("description"), {
      kind: "textarea",
      attributes: { maxlength: LIMITS["incidents.IncidentDetails.description.bytes"] },
    }),
  ];
}

/** @param {import("./data.js").Choices} choices */
export function scopeFields({ sites, channels, queues }) {
  const accounts = channels.map(({ account }) => account);
  return [
    field("scope.sites", t("sites"), {
      kind: "checks",
      options: sites.map((site) => [site, siteName(site)]),
    }),
    field("scope.accounts", t("channels"), { kind: "checks", options: optionsFor(accounts, accountName) }),
    field("scope.queues", t("queues"), { kind: "checks", options: optionsFor(queues, queueName) }),
  ];
}

/** Returns the notice's fields. Of the texts, only those in `shown` are visible. @param {Values} base @param {string} shown */
export function noticeFields(base, shown) {
  const texts = Object.entries(LANGUAGES).flatMap(([lang, language]) => {
    const rest = {
      kind: /** @type {const} */ ("textarea"),
      attributes: { lang, maxlength: LIMITS["incidents.Notice.texts.bytes"], rows: 2 },
      when: () => lang === shown,
    };
    return [
      field(["notice", "texts", lang], t("noticeIn", { language }), {
        ...rest,
        hint: t("noticeHint"),
      }),
      field(["notice", "workarounds", lang], t("workaroundIn", { language }), rest),
    ];
  });
  return [
    ...texts,
    timeField(base, "notice.expectedRecoveryWallMs", t("expectedRecovery"), t("optional")),
    field("notice.hotline", t("hotline"), { attributes: { type: "tel", maxlength: 64 } }),
    field("notice.announcementUri", t("announcement"), {
      hint: t("announcementHint"),
      attributes: { pattern: "sips?:\\S+" },
    }),
  ];
}

/** @param {Values} base @param {incidents.Playbook[]} playbooks @param {boolean} hasStarted */
export function planFields(base, playbooks, hasStarted) {
  const end = timeField(base, "endsWallMs", t("end"), t("endHint"));
  // An open incident changes its playbook on its own page, which asks for confirmation.
  if (hasStarted) return [end];
  const options = /** @type {Option[]} */ ([["", t("noPlaybook")], ...named(playbooks.map(({ name }) => name))]);
  return [
    timeField(base, "startsWallMs", t("start"), t("startHint")),
    end,
    field("playbook", t("playbook"), { options }),
  ];
}
