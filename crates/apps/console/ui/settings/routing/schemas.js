// What the lists and forms show of each section of the routing configuration. The text editor covers all other keys.

import { field, named, valueAt } from "../../components/draft.js";
import { namesIn } from "./config.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/draft.js").FieldSpec} FieldSpec */
/** @typedef {import("../../components/draft.js").Option} Option */
/** @typedef {Parameters<typeof t>[0]} Key */
/**
 * @typedef {object} Schema
 * @property {string} section The first word of the TOML header.
 * @property {import("../../components/icon.js").IconName} icon
 * @property {[title: Key, text: Key, add: Key]} texts
 * @property {[heading: Key, path: string, fallback?: string][]} columns
 * @property {unknown} blank A new entry.
 * @property {(config: unknown, entry: unknown) => import("../../components/page.js").FieldGroup[]} groups
 */

const STRATEGIES = /** @type {const} */ ([
  "longest-idle",
  "least-load",
  "round-robin",
  "best-skill",
  "tier-order",
  "weighted",
]);
const WRAP_UPS = /** @type {const} */ ([
  "optional",
  "mandatory",
  "time-boxed",
  "time-boxed-without-exit",
  "on-request",
]);
const DISTRIBUTIONS = /** @type {const} */ (["both", "push", "pick"]);
const PRIORITIES = /** @type {const} */ (["normal", "emergency", "background"]);
const POOLS = /** @type {const} */ (["frontline", "reserve", "back-office", "outsourcer"]);
/** The configuration's fixed values, which have translations. @type {readonly string[]} */
export const KEYWORDS = [...STRATEGIES, ...WRAP_UPS, ...PRIORITIES, ...POOLS];

const required = { required: true };

/** @param {string} path @param {Key} label @param {string} placeholder The default. @param {Partial<FieldSpec>} [rest] */
function duration(path, label, placeholder, rest = {}) {
  return field(path, t(label), {
    attributes: { placeholder, pattern: "\\s*\\d+(ms|s|m|h|d)\\s*", title: t("durationHint") },
    ...rest,
  });
}

/** @param {string} path @param {Key} label @param {string} placeholder The default. @param {Partial<FieldSpec>} [rest] */
function integer(path, label, placeholder, rest = {}) {
  return field(path, t(label), { kind: "number", attributes: { placeholder, min: 1, max: 1_000_000 }, ...rest });
}

/**
 * A choice between fixed values, of which the first is the default.
 * @param {unknown} entry @param {string} key @param {Key} label @param {readonly Key[]} values
 */
function keyword(entry, key, label, values) {
  return field(key, t(label), {
    options: values.map((value) => [value, t(value)]),
    read: () => valueAt(entry, [key]) ?? values[0],
  });
}

/**
 * A name from another section. It is required unless `none` labels its absence.
 * @param {unknown} config @param {string} key @param {Key} label @param {Key} [none]
 */
function reference(config, key, label, none, section = key) {
  const names = named(namesIn(config, section));
  return field(key, t(label), { options: [["", none ? t(none) : ""], ...names], attributes: none ? {} : required });
}

/** One field for each declared skill or language. @param {unknown} config @param {"skill" | "language"} section */
function levels(config, section) {
  const options = /** @type {Option[]} */ ([
    ["", t("noLevel")],
    ["1", t("level1")],
    ...named(["2", "3", "4"]),
    ["5", t("level5")],
  ]);
  const label = (/** @type {string} */ name) =>
    section === "language" ? `${valueAt(config, [section, name])} (${name})` : name;
  return namesIn(config, section).map((name) => field([`${section}s`, name], label(name), { kind: "number", options }));
}

export function timeZoneField() {
  const zones = new Set(["UTC", ...Intl.supportedValuesOf("timeZone")]);
  return field("time_zone", t("timeZone"), { options: named([...zones]), attributes: required });
}

/** The wait before the overflow step that admits every agent. All other steps stay as they are. @param {unknown} queue */
function lastOverflowStep(queue) {
  const steps = /** @type {{after?: string, any_agent?: boolean}[]} */ (valueAt(queue, ["overflow"]) ?? []);
  const at = steps.findLastIndex((step) => step.any_agent);
  return duration("overflow", "anyAgentAfter", "", {
    hint: t("anyAgentHint"),
    read: () => steps[at]?.after,
    write(after) {
      const step = after ? [{ ...steps[at], after: String(after), any_agent: true }] : [];
      const next = at < 0 ? [...steps, ...step] : steps.toSpliced(at, 1, ...step);
      return [{ path: ["overflow"], value: next.length > 0 ? next : undefined }];
    },
  });
}

/** @type {Schema["groups"]} */
function queueGroups(config, queue) {
  const text = (/** @type {string} */ key, /** @type {Key} */ label, hint = "") =>
    field(["texts", key], t(label), { kind: "textarea", hint, attributes: { rows: 2 } });
  return [
    {
      title: t("routing"),
      text: t("routingText"),
      fields: [
        keyword(queue, "distribution", "distribution", DISTRIBUTIONS),
        keyword(queue, "strategy", "strategy", STRATEGIES),
        keyword(queue, "priority", "priority", PRIORITIES),
        reference(config, "hours", "hours", "alwaysOpen"),
        integer("waiting_max", "waitingMax", "1000"),
        lastOverflowStep(queue),
      ],
    },
    { title: t("requiredSkills"), text: t("requiredText"), fields: levels(config, "skill") },
    { title: t("requiredLanguages"), text: t("requiredText"), fields: levels(config, "language") },
    {
      title: t("targets"),
      text: t("durationHint"),
      fields: [
        field("service_level.target", t("target"), { attributes: { placeholder: "80%", pattern: "\\d+(\\.\\d)?%" } }),
        duration("service_level.within", "within", "20s"),
        duration("timers.offer", "offerTime", "20s"),
        duration("timers.customer_idle_hold", "idleHold", "10m"),
        keyword(queue, "wrap_up", "wrapUp", WRAP_UPS),
        duration("timers.wrap_up", "wrapUpTime", "60s"),
      ],
    },
    {
      title: t("texts"),
      text: t("textsText"),
      fields: [
        text("greeting", "greeting"),
        text("no_agents", "noAgents"),
        text("full", "full"),
        text("paused", "paused"),
        text("closed", "closed", t("closedHint", { variable: "{opens}" })),
      ],
    },
  ];
}

/** @type {Schema["groups"]} */
function agentGroups(config, agent) {
  return [
    {
      title: t("profile"),
      fields: [
        field("name", t("agentName"), { attributes: required }),
        reference(config, "site", "site"),
        field("team", t("team")),
        reference(config, "shift", "shift", "anyTime", "hours"),
        integer("capacity", "capacity", "100", { hint: t("capacityHint") }),
        keyword(agent, "pool", "pool", POOLS),
      ],
    },
    { title: t("skills"), fields: levels(config, "skill") },
    { title: t("languages"), fields: levels(config, "language") },
  ];
}

/**
 * The default of a channel's flag depends on the channel's name, so the field has three values.
 * @param {unknown} channel @param {string} key @param {Key} label @param {Key} hint
 */
function channelFlag(channel, key, label, hint) {
  const path = [key];
  return field(path, t(label), {
    hint: t(hint),
    options: [
      ["", t("byDefault")],
      ["true", t("allowed")],
      ["false", t("notAllowed")],
    ],
    read: () => valueAt(channel, path),
    write: (value) => [{ path, value: value === undefined ? undefined : value === "true" }],
  });
}

/** @param {FieldSpec[]} fields */
const details = (...fields) => [{ title: t("details"), fields }];

/** The schemas, by the section's name in the URL. @satisfies {Record<string, Schema>} */
export const SCHEMAS = {
  queues: {
    section: "queue",
    icon: "inbox",
    texts: ["queues", "queuesText", "addQueue"],
    blank: {},
    groups: queueGroups,
    columns: [
      ["skills", "skills"],
      ["languages", "languages"],
      ["strategy", "strategy", "longest-idle"],
      ["target", "service_level.target", "80%"],
      ["within", "service_level.within", "20s"],
      ["hours", "hours"],
    ],
  },
  agents: {
    section: "agent",
    icon: "headset",
    texts: ["agents", "agentsText", "addAgent"],
    blank: {},
    groups: agentGroups,
    columns: [
      ["name", "name"],
      ["site", "site"],
      ["team", "team"],
      ["skills", "skills"],
      ["languages", "languages"],
    ],
  },
  skills: {
    section: "skill",
    icon: "star",
    texts: ["skills", "skillsText", "addSkill"],
    blank: "",
    columns: [["description", ""]],
    groups: () => details(field([], t("description"), { attributes: required })),
  },
  languages: {
    section: "language",
    icon: "languages",
    texts: ["languages", "languagesText", "addLanguage"],
    blank: "",
    columns: [["name", ""]],
    groups: () => details(field([], t("name"), { attributes: required })),
  },
  hours: {
    section: "hours",
    icon: "clock",
    texts: ["hours", "hoursText", "addHours"],
    blank: {},
    columns: [
      ["timeZone", "time_zone"],
      ["rules", "open"],
    ],
    groups: () =>
      details(
        timeZoneField(),
        field("open", t("rules"), { kind: "lines", hint: t("rulesHint"), attributes: { rows: 6 } }),
      ),
  },
  "channel-types": {
    section: "channel",
    icon: "layers",
    texts: ["channelTypes", "channelTypesText", "addChannelType"],
    blank: {},
    columns: [
      ["cost", "cost"],
      ["countMax", "count_max"],
      ["anonymousVisitors", "anonymous_visitors"],
    ],
    groups: (_, channel) =>
      details(
        integer("cost", "cost", "", { hint: t("costHint") }),
        integer("count_max", "countMax", ""),
        channelFlag(channel, "interruptible", "interruptible", "interruptibleHint"),
        channelFlag(channel, "anonymous_visitors", "anonymousVisitors", "anonymousHint"),
      ),
  },
  accounts: {
    section: "channel_account",
    icon: "message-square",
    texts: ["accounts", "accountsText", "addAccount"],
    blank: {},
    columns: [
      ["channel", "channel"],
      ["site", "site"],
      ["queue", "queue"],
    ],
    groups: (config) =>
      details(
        reference(config, "channel", "channel"),
        reference(config, "site", "site"),
        { ...reference(config, "queue", "queue"), hint: t("queueHint") },
        duration("boost", "boost", "0s", { hint: t("boostHint") }),
      ),
  },
  sites: {
    section: "site",
    icon: "globe",
    texts: ["sites", "sitesText", "addSite"],
    blank: {},
    columns: [
      ["name", "name"],
      ["timeZone", "time_zone"],
    ],
    groups: () => details(field("name", t("name"), { attributes: required }), timeZoneField()),
  },
};
