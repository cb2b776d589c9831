// The form fields for a ticket's values, shared by tickets and rules.

import { field } from "../../components/forms/draft.js";
import { idsOf, optionName, optionsFor, queueName } from "../../lib/names.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { catalog } from "./data.js";
import { label } from "./labels.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/forms/draft.js").Option} Option */
/** @typedef {import("../../components/forms/draft.js").FieldSpec} FieldSpec */

/** Stands for an empty assignee in a select whose empty value means no choice. No user name contains a space. */
export const UNASSIGNED = "no assignee";
export const REQUIRED = { required: true, pattern: ".*\\S.*" };

/** The statuses that a condition can name. */
export const STATUSES = LISTS["tickets.TicketStatus"].filter((status) => status !== "TICKET_STATUS_MERGED");

/** @param {readonly string[]} values @returns {Option[]} */
export function enumOptions(values) {
  return values.map((value) => [value, label(value)]);
}

/** The statuses that a change can set without a time. */
export const statusOptions = () =>
  enumOptions(["TICKET_STATUS_OPEN", "TICKET_STATUS_PENDING", "TICKET_STATUS_RESOLVED"]);
export const channelOptions = () => enumOptions(LISTS["tickets.TicketChannel"]);
export const priorityOptions = () => enumOptions(LISTS["api.Priority"]);
/** @param {"types"} list @returns {Option[]} */
export const optionsIn = (list) => catalog.value?.settings?.[list].map(({ key, name }) => [key, name]) ?? [];
/** @returns {Option[]} */
export const staffOptions = () =>
  catalog.value?.staff.map(({ user, displayName }) => [user, displayName || user]) ?? [];

/** Splits a list that is separated by commas. @param {unknown} text */
export function splitList(text) {
  return [
    ...new Set(
      String(text ?? "")
        .split(/[,，、]/)
        .map((item) => item.trim())
        .filter(Boolean),
    ),
  ];
}

/** A text field for a list of short values. @param {string} path @param {string} title @param {string[]} [stored] */
function listField(path, title, stored = []) {
  const write = (/** @type {unknown} */ text) => [{ path: path.split("."), value: splitList(text) }];
  return field(path, title, { hint: t("commas"), read: () => stored.join(", "), write });
}

/** The fields that set the values under `changes`. An empty one sets nothing. @param {string} blank @param {Input<tickets.TicketChanges>} [stored] */
export function changeFields(blank, stored = {}) {
  /** @param {"status" | "priority" | "type" | "queue"} name @param {Option[]} options */
  const select = (name, options) =>
    field(`changes.${name}`, t(name), {
      options: [["", blank], ...options],
      read: () => stored[name]?.replace(/^TICKET_.*_UNSPECIFIED$/, ""),
    });
  return {
    status: select("status", statusOptions()),
    priority: select("priority", priorityOptions()),
    type: select("type", optionsIn("types")),
    queue: select("queue", optionsFor(idsOf("queue"), queueName)),
    assignee: field("changes.assignee", t("assignee"), {
      options: [["", blank], [UNASSIGNED, t("unassigned")], ...staffOptions()],
      read: () => (stored.assignee === "" ? UNASSIGNED : stored.assignee),
      write: (user) => [{ path: ["changes", "assignee"], value: user === UNASSIGNED ? "" : user }],
    }),
    addTags: listField("changes.addTags", t("addTags"), stored.addTags),
    removeTags: listField("changes.removeTags", t("removeTags"), stored.removeTags),
  };
}

/** @param {tickets.CustomField} customField @returns {Option[]} */
export const choiceOptions = (customField) =>
  customField.options.map((value) => [value, optionName(customField, value)]);

/** The custom fields, whose values are in the map at `path`. @param {string[]} path @returns {FieldSpec[]} */
export function customFields(path) {
  return (catalog.value?.settings?.fields ?? []).map((customField) => {
    const { key, name, kind, required } = customField;
    return field([...path, key], name, {
      hint: required ? t("requiredToResolve") : undefined,
      options: kind === "FIELD_KIND_CHOICE" ? [["", "–"], ...choiceOptions(customField)] : undefined,
      isSearchable: true,
      attributes:
        kind === "FIELD_KIND_DATE"
          ? { type: "date" }
          : kind === "FIELD_KIND_NUMBER"
            ? { type: "number", step: "any" }
            : { maxlength: LIMITS["tickets.TicketChanges.fields.bytes"] },
    });
  });
}
