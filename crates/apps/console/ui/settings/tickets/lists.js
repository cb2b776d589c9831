// The lists in the settings of tickets: the columns of each table, and the fields of each form.

import { field } from "../../components/forms/draft.js";
import { catalog } from "../../inbox/ticket/data.js";
import { REQUIRED, conditionFields } from "../../inbox/ticket/fields.js";
import { label, nameIn } from "../../inbox/ticket/labels.js";
import { t as tickets } from "../../inbox/ticket/messages.js";
import { accountName, hoursName, optionsFor, queueName } from "../../lib/names.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/forms/draft.js").FieldSpec} FieldSpec */
/** @typedef {Parameters<typeof t>[0]} Key */
/**
 * @template Entry
 * @typedef {object} ListSpec
 * @property {Input<Entry>} blank A new entry. An empty `key` is derived from the name.
 * @property {() => import("../../components/list.js").Column<Entry>[]} columns Those after the name.
 * @property {(entry: Input<Entry>) => FieldSpec[]} fields
 * @property {(values: Entry) => Entry} [tidy] Removes the values of the fields that the form hides.
 */

const MINUTES_MAX = LIMITS["tickets.SlaPolicy.resolution_minutes.max"];
const FIELD_KINDS = LISTS["tickets.FieldKind"];

/** @param {readonly Key[]} keys @returns {import("../../components/forms/draft.js").Option[]} */
const optionsOf = (keys) => keys.map((key) => [key, t(key)]);
/** @param {readonly Key[]} keys @param {string} value */
const optionName = (keys, value) => optionsOf(keys).find(([key]) => key === value)?.[1] ?? value;
/** @param {number} minutes */
const target = (minutes) =>
  minutes === 0
    ? ""
    : minutes % 60 === 0
      ? t("hoursCount", { count: minutes / 60 })
      : t("minutesCount", { count: minutes });

const nameField = () =>
  field("name", shared("name"), { attributes: { ...REQUIRED, maxlength: LIMITS["requests.SHORT_BYTES_MAX"] } });
/** @param {Key} name @param {number} max @param {Key} hint */
const numberField = (name, max, hint) =>
  field(name, t(name), { kind: "number", hint: t(hint), attributes: { min: 0, max } });

/** A policy cannot depend on the status. @param {Input<tickets.TicketConditions> | undefined} stored */
function conditions(stored) {
  const { statuses: _, ...others } = conditionFields("conditions", stored);
  return Object.values(others).map((spec) => ({ ...spec, label: t("when", { name: spec.label }) }));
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
        [tickets("source"), conditions.sources.map((value) => label(value))],
        [t("channels"), conditions.channels.map((value) => label(value))],
        [tickets("account"), conditions.accounts.map(accountName)],
        [t("queues"), conditions.queues.map(queueName)],
        [tickets("customerLevel"), conditions.customerLevels],
        [tickets("tags"), conditions.tags],
      ])) ||
    t("allTickets")
  );
}

/** @type {ListSpec<tickets.TicketType>} */
const types = {
  blank: { key: "" },
  columns: () => [],
  fields: () => [nameField()],
};

/** @type {ListSpec<tickets.CustomField>} */
const fields = {
  blank: { key: "", kind: "FIELD_KIND_TEXT" },
  columns: () => [
    [t("valueKind"), (customField) => customField.options.join(", ") || optionName(FIELD_KINDS, customField.kind)],
    [tickets("requiredToResolve"), (customField) => (customField.required ? t("yes") : "")],
  ],
  fields: () => [
    nameField(),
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

/** @type {ListSpec<tickets.SlaPolicy>} */
const slaPolicies = {
  blank: { firstResponseMinutes: 60, resolutionMinutes: 480, warningPercent: 80, escalationMinutes: 60 },
  columns: () => [
    [t("conditions"), conditionsText],
    [tickets("first_response"), (policy) => target(policy.firstResponseMinutes) || t("fromQueue")],
    [
      tickets("next_response"),
      (policy) => target(policy.nextResponseMinutes || policy.firstResponseMinutes) || t("fromQueue"),
    ],
    [tickets("resolution"), (policy) => target(policy.resolutionMinutes)],
    [t("hours"), (policy) => hoursName(policy.hours) || t("fromQueue")],
  ],
  fields: (entry) => [
    nameField(),
    field("hours", t("hours"), {
      options: [["", t("fromQueue")], ...optionsFor(catalog.value?.hours ?? [], hoursName)],
    }),
    numberField("firstResponseMinutes", MINUTES_MAX, "firstResponseHint"),
    numberField("nextResponseMinutes", MINUTES_MAX, "nextResponseHint"),
    numberField("resolutionMinutes", MINUTES_MAX, "zeroForNone"),
    numberField("warningPercent", 99, "zeroForNone"),
    numberField("escalationMinutes", MINUTES_MAX, "escalationHint"),
    ...conditions(entry.conditions),
  ],
};

export const TICKET_LISTS = { types, fields, slaPolicies };
