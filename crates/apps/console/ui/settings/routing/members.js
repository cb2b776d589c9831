// The people of a queue: who its members are, and the fields with which an admin chooses them.
//
// The configuration names a person by their agent, or by their user name if they have no agent.

import { field, valueAt } from "../../components/forms/draft.js";
import { agentName, optionsFor, teamName } from "../../lib/names.js";
import { namesIn } from "./config.js";
import { t } from "./messages.js";

const TIERS = [1, 2, 3];

/** @param {unknown} queue @param {string} key */
const listed = (queue, key) => /** @type {string[]} */ (valueAt(queue, [key]) ?? []);

/** @param {unknown} queue */
const isPrivate = (queue) => valueAt(queue, ["private"]) === true;

/** Returns the people who are listed as members or in a tier. @param {unknown} queue */
function peopleOf(queue) {
  return [...new Set([...listed(queue, "members"), ...TIERS.flatMap((tier) => listed(queue, `tier${tier}`))])];
}

/** @param {unknown} config @param {string} agent */
const teamOf = (config, agent) => String(valueAt(config, ["agent", agent, "team"]) ?? "");

/** Returns true unless everyone is a member. @param {unknown} queue */
export function isRestricted(queue) {
  return isPrivate(queue) || listed(queue, "members").length > 0 || listed(queue, "teams").length > 0;
}

/** @param {unknown} config @param {string} queueId @param {string} agent */
export function isMember(config, queueId, agent) {
  const queue = valueAt(config, ["queue", queueId]);
  const isInTeam = listed(queue, "teams").includes(teamOf(config, agent));
  return !isRestricted(queue) || isInTeam || peopleOf(queue).includes(agent);
}

/** Summarizes the members for a table cell. @param {unknown} queue */
export function membersText(queue) {
  if (!isRestricted(queue)) return t("allStaff");
  const names = [...listed(queue, "teams").map(teamName), ...peopleOf(queue).map(agentName)].join(", ");
  return isPrivate(queue) ? t("privateTo", { names }) : names;
}

/** An empty choice removes its key. @param {string} key @param {string} label @param {[string, string][]} options @param {string} [hint] */
function checks(key, label, options, hint) {
  const write = (/** @type {unknown} */ chosen) => [
    { path: [key], value: Array.isArray(chosen) && chosen.length > 0 ? chosen : undefined },
  ];
  return field(key, label, { kind: "checks", options, hint, write });
}

/**
 * Returns the fields for the members and for the tiers. A removed person or team stays listed until it is unticked.
 * @param {unknown} config @param {unknown} queue @param {auth.User[]} users
 */
export function staffFields(config, queue, users) {
  const agents = namesIn(config, "agent");
  const others = users.filter((user) => !user.disabled && !user.agent).map((user) => user.name);
  const current = peopleOf(queue);
  const rest = [...new Set([...agents, ...others])].filter((person) => !current.includes(person));
  // A long list scrolls, so the queue's own people come first.
  const people = [...optionsFor(current, agentName), ...optionsFor(rest, agentName)];
  const teamIds = new Set([...agents.map((agent) => teamOf(config, agent)), ...listed(queue, "teams")]);
  const teams = optionsFor([...teamIds].filter(Boolean), teamName);
  return {
    members: [
      checks("members", t("members"), people, t("membersHint")),
      ...(teams.length > 0 ? [checks("teams", t("memberTeams"), teams)] : []),
      field("private", t("privateQueue"), { kind: "flag", hint: t("privateHint") }),
    ],
    tiers: TIERS.map((tier) =>
      checks(`tier${tier}`, t("tierNumber", { tier }), people, t(tier === 1 ? "firstTierHint" : "higherTierHint")),
    ),
  };
}
