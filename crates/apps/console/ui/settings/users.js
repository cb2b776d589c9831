// The People page: everyone who works here, with their role, their queues and their sign-in.

import { t as app } from "../app/messages.js";
import { navigate } from "../app/router.js";
import { me, startSession } from "../app/session.js";
import { field, valueAt } from "../components/draft.js";
import { confirmAction, showForm } from "../components/form-dialogs.js";
import { icon } from "../components/icon.js";
import { badge, list } from "../components/list.js";
import { t as common } from "../components/messages.js";
import { AddButton, Page } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { toast, toastError } from "../components/toast.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { queueName, siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { ROLES, agentField, answers, chosenQueuesOf, optionsOf, queuesOf, workFields } from "./people/fields.js";
import { blankInvitation, loadUsers, nameOf, sendLink, showInviteForm, statusBadge } from "./people/invite.js";
import { t as people } from "./people/messages.js";
import { loadMailboxes, staffMailButton, staffMailWarning } from "./people/staff-mail.js";
import { loadRouting } from "./routing/config.js";

/** @typedef {Pick<auth.User, "name" | "role" | "agent" | "sites" | "queues">} Rights */
/** @typedef {{users: auth.User[], config: unknown}} Data */

/** Drops the limits of a role that cannot have any. @param {Rights} rights */
function limitsOf({ role, sites, queues }) {
  return role === "ROLE_SUPERVISOR" ? { sites, queues } : {};
}

/** A change applies to existing tokens, so the user's own change needs no new sign-in. @param {string} name */
async function refreshIfOwn(name) {
  if (name === me().name)
    startSession({ token: connection.token, ...(await connection.call("AuthService/GetIdentity", {})) });
}

/** Replaces a user's role, agent and limits. @param {Rights} rights */
export async function setRights(rights) {
  const { name, role, agent } = rights;
  await connection.call("UserService/UpdateUser", { requestId: newId(), name, role, agent, ...limitsOf(rights) });
  await refreshIfOwn(name);
}

/** @param {unknown} config */
function limitFields(config) {
  const when = (/** @type {unknown} */ values) => valueAt(values, ["role"]) === "ROLE_SUPERVISOR";
  return [
    field("sites", t("siteLimit"), { kind: "checks", options: optionsOf(config, "site"), when }),
    field("queues", t("queueLimit"), {
      kind: "checks",
      hint: t("limitHint"),
      options: optionsOf(config, "queue"),
      when,
    }),
  ];
}

/** @param {auth.User} user @param {Data} data @param {() => void} done */
function editPerson(user, { users, config }, done) {
  const served = chosenQueuesOf(config, user.agent);
  const site = String(valueAt(config, ["agent", user.agent, "site"]) ?? blankInvitation(config).site);
  showForm({
    title: nameOf(user),
    initial: { ...user, answers: !!user.agent, served, site },
    fields: [
      field("displayName", app("displayName"), { attributes: { required: !!user.displayName } }),
      field("email", people("email"), { attributes: { required: !!user.email, type: "email" } }),
      ...workFields(config),
      ...limitFields(config),
      agentField(config, users, user.agent),
    ],
    async submit(values) {
      const changesAgent = answers(values) && !!values.agent && values.agent !== user.agent;
      // An agent that the person takes over keeps its own queues and site.
      const work = changesAgent
        ? { agent: values.agent }
        : {
            site: values.site,
            joinQueues: values.served.filter((queue) => !served.includes(queue)),
            leaveQueues: served.filter((queue) => !values.served.includes(queue)),
          };
      const { name, displayName, email, role } = values;
      const request = { requestId: newId(), name, displayName, email, role, answers: answers(values) };
      await connection.call("UserService/UpdateUser", { ...request, ...limitsOf(values), ...work });
      await refreshIfOwn(name);
      done();
    },
  });
}

/**
 * @param {auth.User} user @param {Data} data @param {() => void} reload
 * @returns {(import("../components/menu.js").MenuItem | false)[]}
 */
function userActions(user, data, reload) {
  const { name } = user;
  const person = { name: nameOf(user) };
  const hasAgent = !!valueAt(data.config, ["agent", user.agent]);
  const done = () => {
    toast(common("saved"));
    reload();
  };
  const resetTotp = () =>
    confirmAction(t("resetTotpOf", person), t("signsOut"), common("remove"), () =>
      connection.call("UserService/ResetTotp", { requestId: newId(), name }).then(done),
    );
  async function removePerson() {
    const { agentProblem, lastAgentOf } = await connection.call("UserService/DisableUser", {
      requestId: newId(),
      name,
    });
    if (lastAgentOf) toast(people("agentKept", { ...person, queue: queueName(lastAgentOf) }), "bad");
    else if (agentProblem) toast(people("agentKeptForNow", person), "bad");
    reload();
  }
  const remove = () =>
    confirmAction(people("removeQuestion", person), people("removeText"), common("remove"), removePerson);
  if (user.disabled) {
    return [
      !user.sso && { label: people("invite"), icon: "user-plus", onSelect: () => showInviteForm(data, reload, user) },
      !user.pending && {
        label: people("restore"),
        icon: "user-check",
        onSelect: () => connection.call("UserService/EnableUser", { requestId: newId(), name }).then(done, toastError),
      },
      hasAgent && { label: common("remove"), icon: "trash-2", onSelect: remove },
    ];
  }
  const openSkills = () => navigate(`/settings/agents/${encodeURIComponent(user.agent)}`);
  return [
    { label: people("edit"), icon: "pencil", onSelect: () => editPerson(user, data, done) },
    hasAgent && { label: people("skills"), icon: "star", onSelect: openSkills },
    !user.sso && {
      label: people(user.pending ? "resend" : "resetPassword"),
      icon: user.pending ? "mail" : "key-round",
      onSelect: () => sendLink(user).then(reload, toastError),
    },
    user.totp && { label: t("resetTotp"), icon: "smartphone", onSelect: resetTotp },
    { label: common("remove"), icon: "trash-2", onSelect: remove },
  ];
}

/**
 * The page also works without this list, which needs every cell.
 * @returns {Promise<channels.UndeliveredStaffMail[]>}
 */
function loadUndelivered() {
  return connection.call("MailboxService/ListUndeliveredStaffMail", {}).then(
    ({ mails }) => mails,
    () => [],
  );
}

/**
 * Says why the latest mail did not reach a person.
 * @param {auth.User} user @param {channels.UndeliveredStaffMail[]} mails
 */
function deliveryProblem(user, mails) {
  const mail = mails.find(({ address }) => address === user.email);
  if (!mail || user.disabled || (mail.invitation && !user.pending)) return null;
  return html`<div>${badge(people(mail.invitation ? "invitationUndelivered" : "mailUndelivered"), "warn")}
    <p class="muted sm wrap">${plain(mail.reason)}</p></div>`;
}

/** @param {auth.User} user @param {unknown} config @param {() => void} reload */
function status(user, config, reload) {
  const offersLink = user.pending && !user.disabled && !user.sso;
  const lacksAgent = !user.disabled && user.agent && !valueAt(config, ["agent", user.agent]);
  return html`<span class="row tight">
    ${statusBadge(user)}${user.sso && badge("SSO")}${user.totp && badge(t("totp"), "accent")}
    ${lacksAgent && badge(people("agentMissing"), "warn")}
    ${
      offersLink &&
      html`<button type="button" class="btn small"
        onClick=${() => sendLink(user, false).then(reload, toastError)}>${people("getLink")}</button>`
    }
  </span>`;
}

/** @param {auth.User} user */
function roleText(user) {
  const role = app(/** @type {typeof ROLES[number]} */ (user.role));
  const sites = user.sites.map(siteName);
  const limits = [...sites, ...user.queues.map(queueName)];
  return limits.length > 0 ? `${role} (${limits.join(", ")})` : role;
}

/** @param {auth.GetSignInPolicyResponse} policy */
function editPolicy({ secondFactorRoles, revision }) {
  showForm({
    title: t("requireTotp"),
    description: t("requireTotpText"),
    initial: { secondFactorRoles },
    fields: [
      field("secondFactorRoles", t("requireTotpRoles"), {
        kind: "checks",
        options: ROLES.map((role) => [role, app(role)]),
      }),
    ],
    async submit(values) {
      await connection.call("UserService/SetSignInPolicy", { requestId: newId(), revision, ...values });
      toast(common("saved"));
    },
  });
}

export function Users() {
  const query = useQuery(async () => {
    const [users, { config }, undelivered, mailboxes] = await Promise.all([
      loadUsers(),
      loadRouting(),
      loadUndelivered(),
      loadMailboxes(),
    ]);
    const sorted = users.toSorted((one, other) => Number(one.disabled) - Number(other.disabled));
    return { users: sorted, config, undelivered, mailboxes };
  }, []);
  const openPolicy = () => connection.call("UserService/GetSignInPolicy", {}).then(editPolicy, toastError);
  const { data } = query;
  const add =
    data &&
    html`<button type="button" class="btn" onClick=${openPolicy}>${icon("shield-check")}${t("requireTotp")}</button>
      ${staffMailButton(data.mailboxes, query.reload)}
      <${AddButton} label=${people("invitePeople")} onClick=${() => showInviteForm(data, query.reload)} />`;
  return html`<${Page} title=${t("users")} text=${t("usersText")} actions=${add}>
    ${data && staffMailWarning(data.mailboxes)}
    ${whenLoaded(query, ({ users, config, undelivered }) =>
      list({
        label: t("users"),
        rows: users,
        name: (user) => user.email || user.name,
        columns: [
          [people("name"), nameOf],
          [people("signsInAs"), (user) => user.email || user.name],
          [people("role"), (user) => roleText(user)],
          [people("queues"), (user) => queuesOf(config, user.agent).map(queueName).join(", ")],
          [t("status"), (user) => [status(user, config, query.reload), deliveryProblem(user, undelivered)]],
        ],
        actions: (user) => userActions(user, { users, config }, query.reload),
        empty: { icon: "users", title: t("nothingYet") },
      }),
    )}
  <//>`;
}
