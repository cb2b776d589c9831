// The form for working-time rules, shift templates and contracts.

import { field } from "../components/forms/draft.js";
import { RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { agentName, idFor, idsOf, optionsFor, siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t } from "./messages.js";
import { toClock, toMinute } from "./week.js";

/** @typedef {import("../components/forms/editable-rows.js").Row} Row */
/** The settings with their lists as rows of text. @typedef {{rules?: workforce.WorkingTimeRules, advisory: boolean, templates: Row[], contracts: Row[]}} Form */

const RULES = /** @type {const} */ ([
  "minRestHours",
  "minRestDays",
  "maxConsecutiveDays",
  "maxConsecutiveNights",
  "maxConsecutiveWeekends",
  "minWeeklyHours",
  "maxWeeklyHours",
  "maxWeeklyHoursWithOvertime",
  "nightStartHour",
  "nightEndHour",
  "nightPremiumPercent",
]);
const BREAK = String.raw`\d+\*?@\d+-\d+`;

const words = (text = "") => text.split(/[\s,]+/).filter(Boolean);

/** Reads the names or IDs of sites, separated by commas. A name can itself contain one. */
function siteIds(text = "") {
  const names = text.split(/[,，、]/).map((name) => name.trim());
  const ids = [];
  while (names.length > 0) {
    const length = names.findLastIndex((_, at) => idFor("site", names.slice(0, at + 1).join(", "))) + 1 || 1;
    const name = names.splice(0, length).join(", ");
    if (name) ids.push(idFor("site", name) ?? name);
  }
  return ids;
}

/** @returns {Promise<{settings: Form, revision: Int64}>} */
async function load() {
  const { settings, revision } = await connection.call("ScheduleService/GetScheduleSettings", {});
  const templates = (settings?.templates ?? []).map((template) => ({
    name: template.name,
    start: toClock(template.startMinute),
    minutes: String(template.minutes),
    offsets: template.startOffsets.join(" "),
    sites: template.sites.map(siteName).join(", "),
    breaks: template.breaks
      .map((pause) => `${pause.minutes}${pause.paid ? "" : "*"}@${pause.earliestMinute}-${pause.latestMinute}`)
      .join(" "),
  }));
  const contracts = (settings?.contracts ?? []).map((contract) => ({
    agent: contract.agent,
    min: String(contract.minWeeklyHours),
    max: String(contract.maxWeeklyHours),
    templates: contract.templates.join(" "),
    excluded: contract.excluded ? "1" : "",
  }));
  return { settings: { rules: settings?.rules, advisory: !!settings?.advisory, templates, contracts }, revision };
}

/** @param {Form} form @param {Int64} revision */
function save(form, revision) {
  /** @param {string} text */
  function toBreak(text) {
    const [minutes, earliestMinute, latestMinute] = text.split(/\D+/).map(Number);
    return { minutes, earliestMinute, latestMinute, paid: !text.includes("*") };
  }
  const templates = form.templates.map((template) => ({
    name: template.name,
    startMinute: toMinute(template.start ?? ""),
    minutes: Number(template.minutes),
    startOffsets: words(template.offsets).map(Number),
    sites: siteIds(template.sites),
    breaks: words(template.breaks).map(toBreak),
  }));
  const contracts = form.contracts.map((contract) => ({
    agent: contract.agent,
    minWeeklyHours: Number(contract.min),
    maxWeeklyHours: Number(contract.max),
    templates: words(contract.templates),
    excluded: !!contract.excluded,
  }));
  return connection.call("ScheduleService/SetScheduleSettings", {
    requestId: newId(),
    settings: { ...form, templates, contracts },
    revision,
  });
}

/** @returns {import("../components/page.js").FieldGroup[]} */
function groups() {
  const [required, whole] = [{ required: true }, { type: "number", min: 0, required: true }];
  const templates = [
    { key: "name", label: t("name"), share: 1.2, attributes: required },
    { key: "start", label: t("start"), share: 1.3, attributes: { type: "time", ...required } },
    { key: "minutes", label: t("minutes"), attributes: whole },
    { key: "offsets", label: t("offsets"), share: 1.2, attributes: { pattern: String.raw`\s*(-?\d+[\s,]*)*` } },
    { key: "breaks", label: t("breaks"), share: 3, attributes: { pattern: String.raw`\s*(${BREAK}[\s,]*)*` } },
    { key: "sites", label: t("sites") },
  ];
  /** @type {import("../components/forms/editable-rows.js").RowColumn[]} */
  const contracts = [
    { key: "agent", label: t("agent"), options: optionsFor(["", ...idsOf("agent")], agentName), attributes: required },
    { key: "min", label: t("minWeeklyHours"), attributes: whole },
    { key: "max", label: t("maxWeeklyHours"), attributes: whole },
    { key: "templates", label: t("templates") },
    {
      key: "excluded",
      label: t("planning"),
      options: [
        ["", t("scheduled")],
        ["1", t("excluded")],
      ],
    },
  ];
  return [
    { title: t("routing"), text: t("routingText"), fields: [field("advisory", t("advisoryFlag"), { kind: "flag" })] },
    {
      title: t("rules"),
      text: t("rulesText"),
      fields: RULES.map((name) => field(["rules", name], t(name), { kind: "number", attributes: whole })),
    },
    {
      title: t("templates"),
      text: t("templatesText"),
      fields: [
        field("templates", t("templates"), {
          kind: "rows",
          hint: t("templatesHint"),
          rows: {
            columns: templates,
            addLabel: t("addTemplate"),
            max: LIMITS["workforce.ScheduleSettings.templates.items"],
          },
        }),
      ],
    },
    {
      title: t("contracts"),
      text: t("contractsText"),
      fields: [
        field("contracts", t("contracts"), {
          kind: "rows",
          rows: { columns: contracts, addLabel: t("addContract"), max: 2000, blank: { min: "0", max: "20" } },
        }),
      ],
    },
  ];
}

export function Rules() {
  return html`<div class="page-layout schedule-rules"><div class="content">
    ${whenLoaded(useQuery(load, []), (initial) => html`<${RevisionForm} initial=${initial} load=${load} save=${save} groups=${groups()} />`)}
  </div></div>`;
}
