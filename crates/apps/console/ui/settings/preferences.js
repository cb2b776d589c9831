// The user's own preferences, password and second factor.

import { AuthenticatorSetup } from "../app/authenticator.js";
import { t as app } from "../app/messages.js";
import { preferences } from "../app/preferences.js";
import { field } from "../components/forms/draft.js";
import { Checkbox, Select } from "../components/forms/field.js";
import { showForm } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { badge } from "../components/list.js";
import { Page, Panel } from "../components/page.js";
import { toast, toastError } from "../components/toast.js";
import { editSignature, refreshSignatures } from "../inbox/composer/mail/signature.js";
import { t as inbox } from "../inbox/messages.js";
import { askForAbsence } from "../inbox/ticket/absence.js";
import { t as tickets } from "../inbox/ticket/messages.js";
import { connection, newId } from "../lib/api/connection.js";
import { LANGUAGES, staffLanguages } from "../lib/i18n.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";

/** @param {string} path */
function newPasswordField(path, label = t("newPassword")) {
  const attributes = { type: "password", required: true, minlength: 8, autocomplete: "new-password" };
  return field(path, label, { hint: app("passwordHint"), attributes });
}

/** @param {string} path */
function currentPasswordField(path) {
  return field(path, t("currentPassword"), {
    attributes: { type: "password", required: true, autocomplete: "current-password" },
  });
}

function changePassword() {
  showForm({
    title: t("changePassword"),
    description: t("changePasswordText"),
    initial: {},
    fields: [currentPasswordField("currentPassword"), newPasswordField("newPassword")],
    async submit(values) {
      await connection.call("UserService/ChangePassword", { requestId: newId(), ...values });
      toast(t("passwordChanged"));
    },
  });
}

/** @param {auth.EnrollTotpResponse} enrollment */
function confirmSecondFactor({ secret, uri }) {
  showForm({
    title: t("setUpTotp"),
    description: t("totpText"),
    submitLabel: t("turnOn"),
    intro: html`<${AuthenticatorSetup} secret=${secret} uri=${uri} />`,
    initial: {},
    fields: [
      field("code", app("code"), {
        attributes: { required: true, inputmode: "numeric", autocomplete: "one-time-code" },
      }),
    ],
    async submit(values) {
      await connection.call("UserService/ConfirmTotp", { requestId: newId(), ...values });
      toast(t("totpOn"));
    },
  });
}

function enrollSecondFactor() {
  showForm({
    title: t("setUpTotp"),
    submitLabel: t("next"),
    initial: {},
    fields: [currentPasswordField("password")],
    submit: (values) =>
      connection.call("UserService/EnrollTotp", { requestId: newId(), ...values }).then(confirmSecondFactor),
  });
}

/** @param {{label: string, setting: import("../lib/preact.js").Signal<string>, options: [string, string][]}} props */
function Choice({ label, setting, options }) {
  return html`<${Select} label=${label} value=${setting.value} options=${options} onChange=${(value) => (setting.value = value)} />`;
}

/** @param {{label: string, setting: import("../lib/preact.js").Signal<boolean>}} props */
function Switch({ label, setting }) {
  return html`<${Checkbox} label=${label} checked=${setting.value} onChange=${() => (setting.value = !setting.value)} />`;
}

function DesktopNotifications() {
  const [permission, setPermission] = useState(window.Notification?.permission ?? "denied");
  const request = () => Notification.requestPermission().then(setPermission);
  return html`<div class="row full">
    <span>${t("notifications")}</span>
    ${permission === "granted" && badge(t("on"), "ok")}
    ${permission === "denied" && html`<span class="muted">${t("notificationsBlocked")}</span>`}
    ${permission === "default" && html`<button type="button" class="btn small" onClick=${request}>${icon("bell")}${t("turnOn")}</button>`}
  </div>`;
}

async function openSignature() {
  await refreshSignatures();
  editSignature();
}

export function Preferences() {
  return html`<${Page} title=${app("preferences")}>
    <${Panel} title=${t("appearance")} text=${t("thisBrowser")}>
      <${Choice} label=${app("language")} setting=${preferences.language} options=${[["", t("automatic")], ...Object.entries(LANGUAGES).filter(([tag]) => staffLanguages().includes(tag))]} />
      <${Choice} label=${t("theme")} setting=${preferences.theme}
        options=${[["", t("automatic")], ["light", t("light")], ["dark", t("dark")]]} />
    <//>
    <${Panel} title=${app("inbox")} text=${t("thisBrowser")}>
      <${Switch} label=${t("sound")} setting=${preferences.sound} />
      <${DesktopNotifications} />
    <//>
    <${Panel} title=${inbox("signature")}>
      <div class="row full">
        <button type="button" class="btn" onClick=${() => openSignature().catch(toastError)}>
          ${icon("pencil")}${inbox("editSignature")}</button>
      </div>
    <//>
    <${Panel} title=${tickets("absence")} text=${tickets("absenceText")}>
      <div class="row full">
        <button type="button" class="btn" onClick=${askForAbsence}>${icon("calendar-x")}${tickets("setAbsence")}</button>
      </div>
    <//>
    <${Panel} title=${t("security")} text=${t("securityText")}>
      <div class="row full">
        <button type="button" class="btn" onClick=${changePassword}>${icon("key-round")}${t("changePassword")}</button>
        <button type="button" class="btn" onClick=${enrollSecondFactor}>${icon("shield-check")}${t("setUpTotp")}</button>
      </div>
    <//>
  <//>`;
}
