// The form with everything about one person: their account, role, queues, skills and shift.
//
// The account is a user, and the rest is their agent in the routing configuration.

import { t as app } from "../../app/messages.js";
import { field, useDraft, valueAt } from "../../components/forms/draft.js";
import { t as common } from "../../components/messages.js";
import { PageForm } from "../../components/page.js";
import { connection, newId } from "../../lib/api/connection.js";
import { html, useState } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { loadRouting } from "../routing/config.js";
import { announce, saveRouting, unlessContested } from "../routing/save.js";
import { workGroups } from "../routing/schemas.js";
import { warnOfUnconfirmed } from "../unconfirmed.js";
import { agentField, answers, chosenQueuesOf, optionsOf, workFields } from "./fields.js";
import { blankInvitation, keysWarning } from "./invite.js";
import { t } from "./messages.js";
import { limitsOf, refreshIfOwn } from "./rights.js";

/** @typedef {ReturnType<typeof accountValues>} Values */

/** The key under which the form's values have the agent. */
const WORK = "work";

/** @param {unknown} config */
function limitFields(config) {
  const when = (/** @type {unknown} */ values) => valueAt(values, ["role"]) === "ROLE_SUPERVISOR";
  return [
    field("sites", shared("siteLimit"), { kind: "checks", options: optionsOf(config, "site"), when }),
    field("queues", shared("queueLimit"), {
      kind: "checks",
      hint: shared("limitHint"),
      options: optionsOf(config, "queue"),
      when,
    }),
  ];
}

/** @param {auth.User} user @param {unknown} config */
function accountValues(user, config) {
  const site = String(valueAt(config, ["agent", user.agent, "site"]) ?? blankInvitation(config).site);
  return { ...user, answers: !!user.agent, served: chosenQueuesOf(config, user.agent), site };
}

/** @param {auth.User} user @param {auth.User[]} users @param {unknown} config */
function accountGroups(user, users, config) {
  const identity = [
    field("displayName", app("displayName"), { attributes: { required: !!user.displayName } }),
    field("email", t("email"), { attributes: { required: !!user.email, type: "email" } }),
  ];
  const rights = [...workFields(config), ...limitFields(config), agentField(config, users, user.agent)];
  return [
    { title: t("account"), fields: identity },
    { title: t("roleAndQueues"), fields: rights },
  ];
}

/** Moves an agent's field to its place in the form's values. @param {import("../../components/forms/draft.js").FieldSpec} spec */
function belowWork({ path, write, ...spec }) {
  /** @param {import("../../components/forms/draft.js").Change} change */
  const move = (change) => ({ ...change, path: [WORK, ...change.path] });
  return { ...spec, path: [WORK, ...path], write: write && ((/** @type {unknown} */ value) => write(value).map(move)) };
}

/**
 * Sends only what differs from `stored`, so that it does not undo what another admin has changed meanwhile.
 * @param {Values} values @param {Values} stored @param {boolean} lacksAgent
 */
async function saveAccount(values, stored, lacksAgent) {
  /** @param {keyof Values} key */
  const differs = (key) => JSON.stringify(values[key]) !== JSON.stringify(stored[key]);
  const startsOrStops = lacksAgent || answers(values) !== answers(stored);
  const changesAgent = answers(values) && !!values.agent && values.agent !== stored.agent;
  // An agent that the person takes over keeps its own queues and site.
  const work = changesAgent
    ? { agent: values.agent }
    : {
        site: startsOrStops || differs("site") ? values.site : undefined,
        joinQueues: values.served.filter((queue) => !stored.served.includes(queue)),
        leaveQueues: stored.served.filter((queue) => !values.served.includes(queue)),
      };
  const changesRights = differs("role") || differs("sites") || differs("queues");
  const response = await connection.call("UserService/UpdateUser", {
    requestId: newId(),
    name: values.name,
    displayName: differs("displayName") ? values.displayName : undefined,
    email: differs("email") ? values.email : undefined,
    answers: startsOrStops ? answers(values) : undefined,
    ...(changesRights && { role: values.role, ...limitsOf(values) }),
    ...work,
  });
  warnOfUnconfirmed(response);
  await refreshIfOwn(values.name);
}

/** @param {{user: auth.User, users: auth.User[], routing: import("../routing/config.js").Routing, onSaved: () => void}} props */
export function PersonForm({ user, users, routing, onSaved }) {
  const [base, setBase] = useState(routing);
  const [isPartlySaved, setPartlySaved] = useState(false);
  const root = ["agent", user.agent];
  const agent = valueAt(base.config, root);
  const stored = accountValues(user, routing.config);
  const account = accountGroups(user, users, routing.config);
  const agentGroups = agent ? workGroups(base.config, agent) : [];
  const work = agentGroups.map((group) => ({ ...group, fields: group.fields.map(belowWork) }));
  const draft = useDraft(
    { ...stored, [WORK]: agent },
    [...account, ...work].flatMap((group) => group.fields),
  );
  const keepsAgent = answers(draft.values) && draft.values.agent === user.agent;
  // Saving the account creates its missing agent.
  const lacksAgent = !!user.agent && !agent;
  async function saveWork() {
    const changes = draft.changes
      .filter(({ path }) => path[0] === WORK)
      .map(({ path, value }) => ({ path: [...root, ...path.slice(1)], value }));
    if (!keepsAgent || changes.length === 0) return undefined;
    const form = { root, fields: agentGroups.flatMap((group) => group.fields) };
    const saved = await saveRouting((_, latest) => unlessContested(changes, base, latest, setBase), form);
    // If the account is refused, the next attempt must not take this change for another person's.
    setBase(await loadRouting());
    return saved;
  }
  async function submit() {
    const saved = await saveWork();
    if (lacksAgent || draft.changes.some(({ path }) => path[0] !== WORK)) {
      await saveAccount(draft.values, stored, lacksAgent).catch((error) => {
        if (saved) setPartlySaved(true);
        throw error;
      });
    }
    announce(saved);
    onSaved();
  }
  const warning = user.role === "ROLE_ADMIN" && draft.values.role !== "ROLE_ADMIN" && keysWarning(user);
  return html`<${PageForm} groups=${keepsAgent ? [...account, ...work] : account} draft=${draft} submitLabel=${common("save")}
    canSubmit=${lacksAgent || draft.changes.length > 0} onSubmit=${submit}>
    ${warning && html`<p class="toned warn" role="status">${warning}</p>`}
    ${isPartlySaved && draft.changes.length > 0 && html`<p class="toned warn" role="status">${t("partlySaved")}</p>`}
  <//>`;
}
