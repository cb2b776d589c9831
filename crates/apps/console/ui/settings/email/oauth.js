// Signing in at Google or Microsoft: the one-time registration of an app, the way there, and the way back.
//
// Every sign-in returns to one address, because a provider accepts only those that are registered. The tab keeps
// the form meanwhile, without its secrets.

import { leaveFor, navigate, route } from "../../app/router.js";
import { Checkbox, Field } from "../../components/forms/field.js";
import { Copyable } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { connection, newId } from "../../lib/api/connection.js";
import { html } from "../../lib/preact.js";
import { load, save } from "../../lib/storage.js";
import { t } from "./messages.js";

/** @typedef {import("./values.js").Values} Values */
/** @typedef {import("./values.js").ValueProps} ValueProps */
/** @typedef {import("./values.js").InputEvent} InputEvent */
/** @typedef {{attempt: string, path: string, values: Values, answer?: Record<string, string>}} Pending */

const RETURN_PATH = "/settings/start/email";
const STORAGE_KEY = "mailSignIn";
const GUIDES = /** @type {const} */ ({
  google: { url: "https://console.cloud.google.com/auth/clients", steps: ["google1", "google2", "google3", "google4"] },
  microsoft: { url: "https://entra.microsoft.com/", steps: ["microsoft1", "microsoft2", "microsoft3", "microsoft4"] },
});

const redirectUrl = () => location.origin + RETURN_PATH;
const loadPending = () => load(STORAGE_KEY, /** @type {Pending | undefined} */ (undefined), "sessionStorage");

/** @param {Values} values @returns {channels.MailProvider} */
const providerName = ({ provider }) => (provider === "google" ? "MAIL_PROVIDER_GOOGLE" : "MAIL_PROVIDER_MICROSOFT");

/** @param {channels.MailApp[]} apps @param {Values} values */
export const appOf = (apps, values) => apps.find(({ provider }) => provider === providerName(values));

/** Stores the app if the form describes one, and opens the provider's page. @param {Values} values @param {channels.MailApp | undefined} app */
export async function leaveToSignIn(values, app) {
  const provider = providerName(values);
  if (!app || values.editsApp) {
    const typed = {
      clientId: values.clientId.trim(),
      clientSecret: values.clientSecret.trim(),
      tenant: values.provider === "microsoft" ? values.tenant.trim() : "",
    };
    await connection.call("MailboxService/SetMailApp", { requestId: newId(), app: { ...app, provider, ...typed } });
  }
  const { url, attempt } = await connection.call("MailboxService/StartMailSignIn", {
    provider,
    redirectUrl: redirectUrl(),
    sharedAddress: values.sharedAddress.trim(),
    useImap: values.useImap,
  });
  const kept = { ...values, password: "", clientSecret: "", editsApp: false };
  save(STORAGE_KEY, { attempt, path: location.pathname + location.search, values: kept }, "sessionStorage");
  leaveFor(url);
}

/** Returns true if a provider has just sent the browser back. */
export const isReturning = () => route.value.query.has("state");

/** Takes the provider's answer out of the address, and opens the page on which the sign-in began. */
export function acceptReturn() {
  const pending = loadPending();
  if (pending) save(STORAGE_KEY, { ...pending, answer: Object.fromEntries(route.value.query) }, "sessionStorage");
  navigate(pending?.path ?? RETURN_PATH, { replace: true });
}

/** Returns the sign-in that a provider has answered, only once. */
export function takeAnswered() {
  const pending = loadPending();
  if (!pending?.answer) return undefined;
  save(STORAGE_KEY, undefined, "sessionStorage");
  return { ...pending, answer: pending.answer };
}

/** @param {ValueProps} props */
function AppGuide({ values, change }) {
  const provider = values.provider === "google" ? "google" : "microsoft";
  const { url, steps } = GUIDES[provider];
  /** @param {"clientId" | "clientSecret" | "tenant"} name */
  const bound = (name) => ({
    required: true,
    spellcheck: false,
    value: values[name],
    onInput: (/** @type {InputEvent} */ event) => change({ [name]: event.currentTarget.value }),
  });
  const isAccepted = location.protocol === "https:" || location.hostname === "localhost";
  const isLoopback = !isAccepted && ["127.0.0.1", "[::1]"].includes(location.hostname);
  const accepted = (/** @type {string} */ address) =>
    isLoopback ? address.replace(location.hostname, "localhost") : address;
  const link = isLoopback && html`<a class="btn small" href=${accepted(location.href)}>${t("openAtLocalhost")}</a>`;
  // A site's own address ends with the site, so the provider should know the public one.
  const publicUrl = connection.info.value?.publicUrl ?? "";
  const isElsewhere = isAccepted && publicUrl.startsWith("https:") && publicUrl !== location.origin;
  const publicLink = html`<a class="btn small" href=${publicUrl + location.pathname + location.search}>${t("openAtPublicAddress")}</a>`;
  return html`<div class="sample app-guide">
    <p><b>${t("registerApp")}</b></p>
    <p class="soft wrap">${t("registerAppText")}</p>
    ${!isAccepted && html`<div class="banner warn">${icon("triangle-alert")}<p class="grow wrap">${t("needsHttps")}</p>${link}</div>`}
    ${isElsewhere && html`<div class="banner warn">${icon("triangle-alert")}<p class="grow wrap">${t("needsPublicAddress", { url: publicUrl })}</p>${publicLink}</div>`}
    <ol>${steps.map((step) => html`<li key=${step}>${t(step)}</li>`)}</ol>
    <p><a class="link row" href=${url} target="_blank" rel="noopener noreferrer">${t(`${provider}Console`)}${icon("external-link", "s")}</a></p>
    <p class="medium">${t("redirectUrl")}</p>
    <${Copyable} label=${t("redirectUrl")} text=${accepted(redirectUrl())} />
    <div class="pair">
      <${Field} label=${t(`${provider}Client`)} autocomplete="off" ...${bound("clientId")} />
      ${provider === "microsoft" && html`<${Field} label=${t("tenantId")} autocomplete="off" ...${bound("tenant")} />`}
      <${Field} label=${t("appSecret")} type="password" autocomplete="new-password" ...${bound("clientSecret")} />
    </div>
  </div>`;
}

/** @param {ValueProps & {app: channels.MailApp | undefined}} props */
export function ProviderFields({ values, change, app }) {
  const editApp = () => change({ editsApp: true, clientId: app?.clientId ?? "", tenant: app?.tenant ?? "" });
  const isRegistered = !!app && !values.editsApp;
  return html`${!isRegistered && html`<${AppGuide} values=${values} change=${change} />`}
    <details class="mail-options">
      <summary>${t("moreOptions")}</summary>
      <div>
        <${Field} label=${t("sharedAddress")} hint=${t("sharedAddressHint")} type="email" autocomplete="off" value=${values.sharedAddress}
          onInput=${(/** @type {InputEvent} */ event) => change({ sharedAddress: event.currentTarget.value })} />
        ${
          values.provider === "microsoft" &&
          html`<${Checkbox} label=${t("useImap")} checked=${values.useImap} onChange=${() => change({ useImap: !values.useImap })} />`
        }
        ${isRegistered && html`<p><button type="button" class="link" onClick=${editApp}>${t("changeApp")}</button></p>`}
      </div>
    </details>`;
}
