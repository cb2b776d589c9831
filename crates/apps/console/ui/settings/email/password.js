// Signing in to any mail server with an address and a password.

import { Checkbox, Field, Select } from "../../components/forms/field.js";
import { connection } from "../../lib/api/connection.js";
import { html } from "../../lib/preact.js";
import { t } from "./messages.js";
import { SLOW_CALL, securityOf, withPlainHost } from "./values.js";

/** @typedef {import("./values.js").Values} Values */
/** @typedef {import("./values.js").ValueProps} ValueProps */
/** @typedef {import("./values.js").InputEvent} InputEvent */

const verbatim = { autocomplete: "off", autocapitalize: "off", spellcheck: false };
/** The providers that have their own sign-in, by their incoming server. @type {Record<string, "google" | "microsoft">} */
const HOSTED = { "imap.gmail.com": "google", "outlook.office365.com": "microsoft" };

/** @param {string} address */
const domainOf = (address) => address.trim().toLowerCase().split("@")[1] ?? "";

/** Returns the suggested servers, unless a person has chosen them or they are current. @param {Values} values @returns {Promise<Partial<Values>>} */
export async function suggestServers({ address, servers, suggestedFor, allowPrivateHost }) {
  const domain = domainOf(address);
  const isChosen = !suggestedFor && !!(servers.imap_host || servers.smtp_host);
  if (!domain || isChosen || suggestedFor === domain) return {};
  const request = { address: address.trim(), allowPrivateHost };
  const { options } = await connection.call("MailboxService/SuggestMailServers", request, SLOW_CALL);
  return { servers: { ...servers, ...options }, suggestedFor: domain };
}

/** Returns the mailbox that the form describes. Many providers have one server for both directions. @param {Values} values */
export function passwordSource({ address, password, servers, senderName, allowPrivateHost }) {
  const hosts = withPlainHost("smtp", withPlainHost("imap", servers));
  const options = {
    ...hosts,
    imap_host: hosts.imap_host || hosts.smtp_host || "",
    smtp_host: hosts.smtp_host || hosts.imap_host || "",
    address: address.trim(),
    password,
    sender_name: senderName.trim(),
  };
  return { options, allowPrivateHost };
}

/** @param {ValueProps & {protocol: "imap" | "smtp"}} props */
function Server({ values: { servers }, change, protocol }) {
  const set = (/** @type {Record<string, string>} */ options) =>
    change({ servers: { ...servers, ...options }, suggestedFor: "" });
  /** @param {InputEvent} event */
  function setPort({ currentTarget: { value } }) {
    const security = securityOf(value);
    set({ [`${protocol}_port`]: value, ...(security && { [`${protocol}_security`]: security }) });
  }
  const security = servers[`${protocol}_security`] ?? (protocol === "imap" ? "tls" : "starttls");
  const usualPorts = protocol === "imap" ? ["993", "143"] : ["465", "587"];
  const securities = [
    ["tls", "SSL/TLS"],
    ["starttls", "STARTTLS"],
    ["none", t("noEncryption")],
  ];
  return html`<div class="mail-server">
    <${Field} label=${t(`${protocol}Host`)} value=${servers[`${protocol}_host`] ?? ""} ...${verbatim}
      onInput=${(/** @type {InputEvent} */ event) => set({ [`${protocol}_host`]: event.currentTarget.value })} />
    <${Field} label=${t(`${protocol}Port`)} inputmode="numeric" pattern="[0-9]{1,5}" value=${servers[`${protocol}_port`] ?? ""}
      placeholder=${usualPorts[security === "tls" ? 0 : 1]} onInput=${setPort} />
    <${Select} label=${t(`${protocol}Security`)} value=${security} options=${securities}
      onChange=${(/** @type {string} */ value) => set({ [`${protocol}_security`]: value })} />
  </div>`;
}

/** `opensServers` unfolds the server settings, after a problem that they may cause. @param {ValueProps & {opensServers: boolean, onAddress: () => void}} props */
export function PasswordFields({ values, change, opensServers, onAddress }) {
  const { servers } = values;
  /** @param {string} name */
  const option = (name) => ({
    ...verbatim,
    value: servers[name] ?? "",
    onInput: (/** @type {InputEvent} */ event) =>
      change({ servers: { ...servers, [name]: event.currentTarget.value } }),
  });
  const hosts = [...new Set([servers.imap_host, servers.smtp_host])].filter(Boolean).join(", ");
  const provider = HOSTED[servers.imap_host ?? ""];
  const checksSenders = servers.checks_senders === "true";
  return html`<div class="pair">
      <${Field} label=${t("address")} type="email" required placeholder="support@example.com" ...${verbatim} value=${values.address}
        onInput=${(/** @type {InputEvent} */ event) => change({ address: event.currentTarget.value })} onBlur=${onAddress} />
      <${Field} label=${t("password")} type="password" required autocomplete="new-password" hint=${t("passwordHint")} value=${values.password}
        onInput=${(/** @type {InputEvent} */ event) => change({ password: event.currentTarget.value })} />
    </div>
    ${provider && html`<p class="banner warn wrap" role="status">${t("hostedAt", { provider: t(`${provider}Title`) })}</p>`}
    ${
      !provider &&
      html`<div>
        <${Checkbox} label=${t("checksSenders")} checked=${checksSenders}
          onChange=${() => change({ servers: { ...servers, checks_senders: String(!checksSenders) } })} />
        <p class="muted sm">${t("checksSendersHint")}</p>
      </div>`
    }
    <details class="mail-options" open=${opensServers}>
      <summary>${t("serverSettings")} <span class="muted sm">${hosts}</span></summary>
      <div>
        <${Server} values=${values} change=${change} protocol="imap" />
        <${Server} values=${values} change=${change} protocol="smtp" />
        <div class="pair">
          <${Field} label=${t("username")} hint=${t("usernameHint")} ...${option("username")} />
          <${Field} label=${t("caFile")} hint=${t("caFileHint")} ...${option("ca_file")} />
        </div>
        <${Checkbox} label=${t("privateHost")} checked=${values.allowPrivateHost}
          onChange=${() => change({ allowPrivateHost: !values.allowPrivateHost })} />
      </div>
    </details>`;
}
