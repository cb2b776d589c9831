// The lists in the settings of tickets: the columns of each table, and the fields of each form.

import { field, named } from "../../components/draft.js";
import { catalog } from "../../inbox/ticket/data.js";
import { REQUIRED, changeFields, conditionFields, listField, staffOptions } from "../../inbox/ticket/fields.js";
import { label, nameIn, userName } from "../../inbox/ticket/labels.js";
import { t as tickets } from "../../inbox/ticket/messages.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/draft.js").FieldSpec} FieldSpec */
/** @typedef {Parameters<typeof t>[0]} Key */
/**
 * @template Entry
 * @typedef {object} ListSpec
 * @property {Input<Entry>} blank A new entry.
 * @property {() => import("../../components/list.js").Column<Entry>[]} columns Those after the name.
 * @property {(entry: Input<Entry>) => FieldSpec[]} fields
 * @property {(values: Entry) => Entry} [tidy] Removes the values of the fields that the form hides.
 */

const MINUTES_MAX = 525_600;
const FIELD_KINDS = /** @type {const} */ ([
  "FIELD_KIND_TEXT",
  "FIELD_KIND_NUMBER",
  "FIELD_KIND_DATE",
  "FIELD_KIND_CHOICE",
]);
const RULE_TRIGGERS = /** @type {const} */ ([
  "RULE_TRIGGER_MATCHED",
  "RULE_TRIGGER_CUSTOMER_REPLIED",
  "RULE_TRIGGER_SLA_BREACHED",
]);
const CONVERSATION_TRIGGERS = /** @type {const} */ ([
  "CONVERSATION_TRIGGER_CALLBACK",
  "CONVERSATION_TRIGGER_TAGGED",
  "CONVERSATION_TRIGGER_DISPOSITION",
  "CONVERSATION_TRIGGER_ABANDONED",
]);

/** @param {readonly Key[]} keys @returns {import("../../components/draft.js").Option[]} */
const optionsOf = (keys) => keys.map((key) => [key, t(key)]);
/** @param {readonly Key[]} keys @param {string} value */
const optionName = (keys, value) => optionsOf(keys).find(([key]) => key === value)?.[1] ?? value;
/** @param {string[]} users */
const userNames = (users) => users.map(userName).join(", ");
/** @param {number} minutes */
const target = (minutes) =>
  minutes === 0
    ? ""
    : minutes % 60 === 0
      ? t("hoursCount", { count: minutes / 60 })
      : t("minutesCount", { count: minutes });

const nameField = () => field("name", shared("name"), { attributes: { ...REQUIRED, maxlength: 128 } });
/** Tickets refer to a key, so it cannot change. @param {{key?: string}} entry */
const keyField = ({ key }) =>
  field("key", t("key"), {
    hint: t("keyHint"),
    attributes: { required: true, pattern: "[a-z0-9_\\-]{1,64}", readonly: !!key },
  });
/** @param {string} path @param {string} title @param {string} [hint] */
const staffField = (path, title, hint) => field(path, title, { kind: "checks", options: staffOptions(), hint });
/** @param {Key} name @param {number} max @param {Key} hint */
const numberField = (name, max, hint) =>
  field(name, t(name), { kind: "number", hint: t(hint), attributes: { min: 0, max } });

/** Prefixes the labels, because a rule has a condition and a change for the same value. @param {"when" | "set"} prefix @param {FieldSpec[]} fields */
const prefixed = (prefix, fields) => fields.map((spec) => ({ ...spec, label: t(prefix, { name: spec.label }) }));

/** @param {Input<tickets.TicketConditions> | undefined} stored */
function conditions(stored, withStatus = false) {
  const { statuses, ...others } = conditionFields("conditions", stored);
  return prefixed("when", [...(withStatus ? [statuses] : []), ...Object.values(others)]);
}

/** @param {Input<tickets.TicketChanges> | undefined} stored */
function changes(stored, isNewTicket = true) {
  const { status, addTags, removeTags, ...others } = changeFields(tickets("unchanged"), stored);
  return [
    ...prefixed("set", [...(isNewTicket ? [] : [status]), ...Object.values(others)]),
    addTags,
    ...(isNewTicket ? [] : [removeTags]),
  ];
}

/** Joins the values that are set, such as `Priority: High, Urgent`. @param {[string, (string | false | undefined)[]][]} parts */
function describe(parts) {
  return parts
    .filter(([, values]) => values.some(Boolean))
    .map(([name, values]) => `${name}: ${values.join(", ")}`)
    .join(" · ");
}

/** @param {{conditions?: tickets.TicketConditions}} entry */
function conditionsText({ conditions }) {
  return (
    (conditions &&
      describe([
        [tickets("status"), conditions.statuses.map((value) => label(value))],
        [tickets("priority"), conditions.priorities.map((value) => label(value))],
        [tickets("type"), conditions.types.map((key) => nameIn("types", key))],
        [tickets("department"), conditions.departments.map((key) => nameIn("departments", key))],
        [tickets("source"), conditions.sources.map((value) => label(value))],
        [t("channels"), conditions.channels.map((value) => label(value))],
        [tickets("account"), conditions.accounts],
        [t("queues"), conditions.queues],
        [tickets("customerLevel"), conditions.customerLevels],
        [tickets("tags"), conditions.tags],
      ])) ||
    t("allTickets")
  );
}

/** @param {{changes?: tickets.TicketChanges, notify?: string[]}} entry */
function changesText({ changes, notify = [] }) {
  return describe([
    [tickets("status"), [changes && label(changes.status, {}, "")]],
    [tickets("priority"), [changes && label(changes.priority, {}, "")]],
    [tickets("type"), [nameIn("types", changes?.type ?? "")]],
    [tickets("department"), [nameIn("departments", changes?.department ?? "")]],
    [tickets("assignee"), [changes?.assignee === "" ? tickets("unassigned") : userName(changes?.assignee ?? "")]],
    [tickets("addTags"), changes?.addTags ?? []],
    [tickets("removeTags"), changes?.removeTags ?? []],
    [t("notify"), notify.map(userName)],
  ]);
}

/** @type {ListSpec<tickets.Department>} */
const departments = {
  blank: {},
  columns: () => [
    [shared("visibility"), (department) => t(department.private ? "membersOnly" : "allStaff")],
    [t("members"), (department) => userNames(department.members)],
    [tickets("tierNumber", { tier: 1 }), (department) => userNames(department.tier1)],
    [tickets("tierNumber", { tier: 2 }), (department) => userNames(department.tier2)],
    [tickets("tierNumber", { tier: 3 }), (department) => userNames(department.tier3)],
  ],
  fields: (entry) => [
    nameField(),
    keyField(entry),
    field("private", t("private"), { kind: "flag" }),
    staffField("members", t("members")),
    ...[1, 2, 3].map((tier) =>
      staffField(`tier${tier}`, tickets("tierNumber", { tier }), t(tier === 1 ? "firstTierHint" : "higherTierHint")),
    ),
  ],
};

/** @type {ListSpec<tickets.TicketType>} */
const types = {
  blank: {},
  columns: () => [[t("key"), (entry) => entry.key]],
  fields: (entry) => [nameField(), keyField(entry)],
};

/** @type {ListSpec<tickets.CustomField>} */
const fields = {
  blank: { kind: "FIELD_KIND_TEXT" },
  columns: () => [
    [t("key"), (customField) => customField.key],
    [t("valueKind"), (customField) => customField.options.join(", ") || optionName(FIELD_KINDS, customField.kind)],
    [tickets("requiredToResolve"), (customField) => (customField.required ? t("yes") : "")],
  ],
  fields: (entry) => [
    nameField(),
    keyField(entry),
    field("kind", t("valueKind"), { options: optionsOf(FIELD_KINDS) }),
    field("options", t("options"), {
      kind: "lines",
      hint: shared("onePerLine"),
      attributes: { required: true },
      when: (values) => Object(values).kind === "FIELD_KIND_CHOICE",
    }),
    field("required", tickets("requiredToResolve"), { kind: "flag" }),
  ],
  tidy: (values) => (values.kind === "FIELD_KIND_CHOICE" ? values : { ...values, options: [] }),
};

/** @type {ListSpec<tickets.DispatchRule>} */
const dispatchRules = {
  blank: { changes: {} },
  columns: () => [
    [t("conditions"), conditionsText],
    [t("changes"), changesText],
  ],
  fields: (entry) => [nameField(), ...conditions(entry.conditions), ...changes(entry.changes)],
};

/** @type {ListSpec<tickets.AutomationRule>} */
const automationRules = {
  blank: { trigger: "RULE_TRIGGER_MATCHED" },
  columns: () => [
    [t("trigger"), (rule) => optionName(RULE_TRIGGERS, rule.trigger)],
    [t("conditions"), conditionsText],
    [t("changes"), changesText],
  ],
  fields: (entry) => [
    nameField(),
    field("trigger", t("trigger"), { options: optionsOf(RULE_TRIGGERS) }),
    ...conditions(entry.conditions, true),
    ...changes(entry.changes, false),
    staffField("notify", t("notify")),
  ],
};

/** @param {unknown} trigger */
const hasValue = (trigger) =>
  trigger === "CONVERSATION_TRIGGER_TAGGED" || trigger === "CONVERSATION_TRIGGER_DISPOSITION";

/** @type {ListSpec<tickets.ConversationRule>} */
const conversationRules = {
  blank: { trigger: "CONVERSATION_TRIGGER_TAGGED" },
  columns: () => [
    [t("trigger"), (rule) => [optionName(CONVERSATION_TRIGGERS, rule.trigger), rule.value].filter(Boolean).join(": ")],
    [t("queues"), (rule) => rule.queues.join(", ") || shared("any")],
    [t("changes"), changesText],
  ],
  fields: (entry) => [
    nameField(),
    field("trigger", t("trigger"), { options: optionsOf(CONVERSATION_TRIGGERS) }),
    field("value", t("triggerValue"), { attributes: REQUIRED, when: (values) => hasValue(Object(values).trigger) }),
    listField("queues", t("queues"), entry.queues),
    field("subject", tickets("subject"), { hint: t("subjectHint"), attributes: { maxlength: 256 } }),
    field("internal", tickets("hideFromCustomer"), { kind: "flag" }),
    ...changes(entry.changes),
  ],
  tidy: (values) => (hasValue(values.trigger) ? values : { ...values, value: "" }),
};

/** @type {ListSpec<tickets.SlaPolicy>} */
const slaPolicies = {
  blank: { firstResponseMinutes: 60, resolutionMinutes: 480, warningPercent: 80, escalationMinutes: 60 },
  columns: () => [
    [t("conditions"), conditionsText],
    [tickets("first_response"), (policy) => target(policy.firstResponseMinutes)],
    [tickets("resolution"), (policy) => target(policy.resolutionMinutes)],
    [t("hours"), (policy) => policy.hours || t("always")],
  ],
  fields: (entry) => [
    nameField(),
    field("hours", t("hours"), { options: [["", t("always")], ...named(catalog.value?.hours ?? [])] }),
    numberField("firstResponseMinutes", MINUTES_MAX, "zeroForNone"),
    numberField("resolutionMinutes", MINUTES_MAX, "zeroForNone"),
    numberField("warningPercent", 99, "zeroForNone"),
    numberField("escalationMinutes", MINUTES_MAX, "escalationHint"),
    ...conditions(entry.conditions),
  ],
};

export const LISTS = { departments, types, fields, dispatchRules, automationRules, conversationRules, slaPolicies };
