// The fields that say what a person does, and how they follow from the routing configuration.

import { t as app } from "../../app/messages.js";
import { field, valueAt } from "../../components/forms/draft.js";
import { agentName, fieldName, optionsFor } from "../../lib/names.js";
import { LISTS } from "../../lib/server.js";
import { namesIn } from "../routing/config.js";
import { isMember, isRestricted } from "../routing/members.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/forms/draft.js").Option} Option */

export const ROLES = LISTS["auth.STAFF_ROLES"];
export const PEOPLE_PATH = "/settings/users";

/** @param {string} name */
export const personPath = (name) => `/settings/users/people/${encodeURIComponent(name)}`;

/** @param {unknown} config @param {"site" | "queue" | "agent"} section @returns {Option[]} */
export const optionsOf = (config, section) => optionsFor(namesIn(config, section), (id) => fieldName(section, id));

/** Returns the skills and languages that a queue requires. @param {unknown} config @param {string} queue */
function requirementsOf(config, queue) {
  return ["skills", "languages"].flatMap((key) =>
    Object.entries(Object(valueAt(config, ["queue", queue, key]))).map(([name, level]) => ({ key, name, level })),
  );
}

/** Returns the queues that only some agents serve. @param {unknown} config */
function selectiveQueues(config) {
  return optionsOf(config, "queue").filter(
    ([id]) => isRestricted(valueAt(config, ["queue", id])) || requirementsOf(config, id).length > 0,
  );
}

/** Returns the queues of which an agent is a member with the skills and languages. @param {unknown} config @param {string} agent */
export function queuesOf(config, agent) {
  if (!valueAt(config, ["agent", agent])) return [];
  const joined = namesIn(config, "queue").filter((queue) => isMember(config, queue, agent));
  return joined.filter((queue) =>
    requirementsOf(config, queue).every(
      ({ key, name, level }) => Number(valueAt(config, ["agent", agent, key, name])) >= Number(level),
    ),
  );
}

/** Like `queuesOf`, without the queues that every agent serves. @param {unknown} config @param {string} agent */
export function chosenQueuesOf(config, agent) {
  const served = queuesOf(config, agent);
  return selectiveQueues(config)
    .map(([id]) => id)
    .filter((id) => served.includes(id));
}

/** Returns true if the values of a form describe a person who answers customers. @param {unknown} values */
export const answers = (values) => valueAt(values, ["role"]) === "ROLE_AGENT" || valueAt(values, ["answers"]) === true;

/** The role, and where the person works. A choice with only one option is left out. @param {unknown} config */
export function workFields(config) {
  const queues = selectiveQueues(config);
  const sites = optionsOf(config, "site");
  return [
    field("role", t("role"), { hint: t("roleHint"), options: ROLES.map((role) => [role, app(role)]) }),
    field("site", t("worksAt"), { options: sites, when: (values) => sites.length > 1 && answers(values) }),
    field("answers", t("answers"), { kind: "flag", when: (values) => valueAt(values, ["role"]) !== "ROLE_AGENT" }),
    field("served", t("queues"), {
      kind: "checks",
      hint: t("queuesHint"),
      options: queues,
      when: (values) => queues.length > 0 && answers(values),
    }),
  ];
}

/** Offers the agents of the routing configuration that no one signs in as. @param {unknown} config @param {auth.User[]} users @param {string} [own] */
export function agentField(config, users, own = "") {
  const free = optionsOf(config, "agent").filter(([id]) => !users.some((user) => !user.disabled && user.agent === id));
  return field("agent", t("existingAgent"), {
    hint: t("existingAgentHint"),
    options: [[own, own ? agentName(own) : t("newAgent")], ...free.filter(([id]) => id !== own)],
    when: (values) => free.length > 0 && answers(values),
  });
}
