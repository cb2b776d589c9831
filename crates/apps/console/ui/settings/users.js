// Staff users, their roles and their credentials.

import { t as app } from "../app/messages.js";
import { me, startSession } from "../app/session.js";
import { field, named, valueAt } from "../components/draft.js";
import { confirmAction, showForm } from "../components/form-dialogs.js";
import { icon } from "../components/icon.js";
import { allPages, badge, list } from "../components/list.js";
import { t as common } from "../components/messages.js";
import { AddButton, Page } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { toast, toastError } from "../components/toast.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { newPasswordField } from "./preferences.js";
import { loadRouting, namesIn } from "./routing/config.js";

/** @typedef {Pick<auth.User, "name" | "role" | "agent" | "sites" | "queues">} Rights */

const ROLES = /** @type {const} */ (["ROLE_AGENT", "ROLE_SUPERVISOR", "ROLE_ADMIN"]);

/** Drops the limits of a role that cannot have any. @param {Rights} rights */
function rightsOf({ name, role, agent, sites, queues }) {
  return { name, role, agent, ...(role === "ROLE_SUPERVISOR" && { sites, queues }) };
}

/**
 * Replaces a user's rights. They apply to existing tokens, so the user's own change needs no new sign-in.
 * @param {Rights} rights
 */
export async function setRights(rights) {
  await connection.call("UserService/SetUserRole", { requestId: newId(), ...rightsOf(rights) });
  if (rights.name === me().name)
    startSession({ token: connection.token, ...(await connection.call("AuthService/GetIdentity", {})) });
}

/** @param {unknown} config */
function rightsFields(config) {
  const when = (/** @type {unknown} */ values) => valueAt(values, ["role"]) === "ROLE_SUPERVISOR";
  return [
    field("role", t("role"), { options: ROLES.map((role) => [role, app(role)]) }),
    field("agent", t("linkedAgent"), {
      hint: t("linkedAgentHint"),
      options: [["", t("none")], ...named(namesIn(config, "agent"))],
    }),
    field("sites", t("siteLimit"), { kind: "checks", options: named(namesIn(config, "site")), when }),
    field("queues", t("queueLimit"), {
      kind: "checks",
      hint: t("limitHint"),
      options: named(namesIn(config, "queue")),
      when,
    }),
  ];
}

/** @param {unknown} config @param {() => void} reload */
function addUser(config, reload) {
  showForm({
    title: t("addUser"),
    submitLabel: common("add"),
    initial: {
      name: "",
      displayName: "",
      password: "",
      role: /** @type {api.Role} */ ("ROLE_AGENT"),
      agent: "",
      sites: [],
      queues: [],
    },
    fields: [
      field("name", app("userName"), { attributes: { required: true, maxlength: 128, autocapitalize: "none" } }),
      field("displayName", app("displayName")),
      newPasswordField("password", app("password")),
      ...rightsFields(config),
    ],
    submit: ({ displayName, password, ...rights }) =>
      connection
        .call("UserService/AddUser", { requestId: newId(), displayName, password, ...rightsOf(rights) })
        .then(reload),
  });
}

/**
 * @param {auth.User} user @param {unknown} config @param {() => void} reload
 * @returns {(import("../components/menu.js").MenuItem | false)[]}
 */
function userActions(user, config, reload) {
  const { name } = user;
  const done = () => {
    toast(common("saved"));
    reload();
  };
  /** @param {"DisableUser" | "EnableUser" | "ResetTotp"} method */
  const call = (method) => connection.call(`UserService/${method}`, { requestId: newId(), name }).then(done);
  const editRole = () =>
    showForm({
      title: t("roleOf", { name }),
      initial: user,
      fields: rightsFields(config),
      submit: (next) => setRights(next).then(done),
    });
  const resetPassword = () =>
    showForm({
      title: t("resetPasswordOf", { name }),
      description: t("signsOut"),
      initial: {},
      fields: [newPasswordField("password")],
      submit: (values) =>
        connection.call("UserService/ResetPassword", { requestId: newId(), name, ...values }).then(done),
    });
  const resetTotp = () =>
    confirmAction(t("resetTotpOf", { name }), t("signsOut"), common("remove"), () => call("ResetTotp"));
  const disable = () =>
    confirmAction(t("disableQuestion", { name }), t("disableText"), t("disable"), () => call("DisableUser"));
  return [
    { label: t("editRole"), icon: "pencil", onSelect: editRole },
    !user.sso && { label: t("resetPassword"), icon: "key-round", onSelect: resetPassword },
    user.totp && { label: t("resetTotp"), icon: "smartphone", onSelect: resetTotp },
    user.disabled
      ? { label: t("enable"), icon: "user-check", onSelect: () => call("EnableUser").catch(toastError) }
      : { label: t("disable"), icon: "lock", onSelect: disable },
  ];
}

/** @param {auth.User} user @param {unknown} config */
function status(user, config) {
  return html`<span class="row tight">
    ${user.disabled ? badge(t("disabled")) : badge(t("active"), "ok")}${user.sso && badge("SSO")}${user.totp && badge(t("totp"), "accent")}
    ${user.agent && !valueAt(config, ["agent", user.agent]) && badge(t("agentMissing"), "warn")}
  </span>`;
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
    const pages = await allPages((pageToken) => connection.call("UserService/ListUsers", { pageToken }));
    const { config } = await loadRouting();
    return { users: pages.flatMap((page) => page.users), config };
  }, []);
  const openPolicy = () => connection.call("UserService/GetSignInPolicy", {}).then(editPolicy, toastError);
  const add =
    query.data &&
    html`<button type="button" class="btn" onClick=${openPolicy}>${icon("shield-check")}${t("requireTotp")}</button>
      <${AddButton} label=${t("addUser")} onClick=${() => addUser(query.data?.config, query.reload)} />`;
  return html`<${Page} title=${t("users")} text=${t("usersText")} actions=${add}>
    ${whenLoaded(query, ({ users, config }) =>
      list({
        label: t("users"),
        rows: users,
        name: (user) => user.name,
        columns: [
          [app("userName"), (user) => user.name],
          [app("displayName"), (user) => user.displayName],
          [t("role"), (user) => app(/** @type {typeof ROLES[number]} */ (user.role))],
          [t("linkedAgent"), (user) => user.agent],
          [t("limits"), (user) => [...user.sites, ...user.queues].join(", ")],
          [t("status"), (user) => status(user, config)],
        ],
        actions: (user) => userActions(user, config, query.reload),
        empty: { icon: "users", title: t("nothingYet") },
      }),
    )}
  <//>`;
}
