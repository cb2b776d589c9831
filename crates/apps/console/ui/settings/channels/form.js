// The form of a channel's settings, generated from what its adapter declares.
//
// Secrets are write-only: the form never has a stored one, and sends only those that the user typed or removed.

import { field, named } from "../../components/forms/draft.js";
import { accountName, optionsFor } from "../../lib/names.js";
import { LIMITS } from "../../lib/server.js";
import { isAutomatic } from "../../lib/text/templates.js";
import { t as shared } from "../messages.js";
import { typeName } from "./accounts.js";
import { t } from "./messages.js";

/** @typedef {ReturnType<typeof toForm>} Form */

const HOUR_MS = 3_600_000;
const required = { required: true };

/** Adapters share option names, so the form keeps the options by adapter. @param {channels.ChannelSettings} [settings] */
export function toForm(settings) {
  const options = Object.entries(settings?.options ?? {}).sort();
  return {
    ...settings,
    adapter: settings?.adapter ?? "",
    options: /** @type {Record<string, Record<string, string | undefined>>} */ ({
      [settings?.adapter ?? ""]: Object.fromEntries(options),
    }),
    removedSecrets: /** @type {Record<string, boolean>} */ ({}),
    fallbackAccounts: (settings?.fallbackAccounts ?? []).map((account) => ({ account })),
    replyWindowHours: Number(settings?.replyWindowMs ?? 0) / HOUR_MS || undefined,
    replyQuota: settings?.replyQuota || undefined,
    requestsPerHour: settings?.requestsPerHour || undefined,
  };
}

/** @param {Form} form */
export function fromForm({ options, removedSecrets, fallbackAccounts, replyWindowHours = 0, ...rest }) {
  const removed = Object.entries(removedSecrets).flatMap(([name, isRemoved]) => (isRemoved ? [[name, ""]] : []));
  const typed = Object.entries(options[rest.adapter] ?? {}).filter(([, value]) => value);
  return {
    ...rest,
    options: Object.fromEntries([...removed, ...typed]),
    fallbackAccounts: fallbackAccounts.map(({ account }) => account),
    replyWindowMs: Math.round(replyWindowHours * HOUR_MS),
  };
}

/** An adapter from another source can have options without a text. @param {string} name */
const optionLabel = (name) => t.optional(`option-${name}`) ?? name.replaceAll("_", " ");

/** @param {channels.AdapterInfo} adapter @param {string[]} storedSecrets */
export function optionFields({ name: adapter, options }, storedSecrets) {
  const when = (/** @type {unknown} */ form) => /** @type {Form} */ (form).adapter === adapter;
  return options.flatMap(({ name, description, required, secret, defaultValue }) => {
    const isStored = storedSecrets.includes(name);
    const attributes = {
      required: required && !isStored,
      placeholder: isStored ? t("secretStored") : defaultValue,
      spellcheck: false,
      ...(secret && { type: "password", autocomplete: "new-password" }),
    };
    const title = optionLabel(name);
    const label = required ? t("requiredOption", { name: title }) : title;
    const hint = description.replace(/`(.*?)`/g, (_, word) =>
      options.some((other) => other.name === word) ? `“${optionLabel(word)}”` : word,
    );
    const input = field(["options", adapter, name], label, { hint, attributes, when });
    return isStored && !required
      ? [input, field(["removedSecrets", name], t("removeSecret", { name: title }), { kind: "flag" })]
      : [input];
  });
}

/**
 * A connected account keeps its adapter until it is disconnected.
 * @param {channels.GetChannelResponse} stored @param {channels.AdapterInfo[]} adapters
 * @returns {import("../../components/page.js").FieldGroup}
 */
function connectionGroup({ channel, settings, secretOptionsSet }, adapters) {
  const label = (/** @type {channels.AdapterInfo} */ { name, experimental }) =>
    experimental ? t("experimental", { name: typeName(name) }) : typeName(name);
  const privateHost = field("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag" });
  const current = adapters.find(({ name }) => name === settings?.adapter);
  if (current) {
    const text = `${label(current)}: ${current.description} ${secretOptionsSet.length > 0 ? t("secretsAgain") : ""}`;
    const fields = [...optionFields(current, secretOptionsSet), privateHost, ...aliasFields(channel)];
    return { title: t("connection"), text, fields };
  }
  /** @type {import("../../components/forms/draft.js").Option[]} */
  const options = adapters.map((adapter) => [adapter.name, `${label(adapter)}: ${adapter.description}`]);
  const choice = field("adapter", t("adapter"), { options: [["", ""], ...options], attributes: required });
  return {
    title: t("connection"),
    text: t("connectionText"),
    fields: [choice, ...adapters.flatMap((adapter) => optionFields(adapter, [])), privateHost],
  };
}

/** Only a mailbox has aliases. @param {channels.GetChannelResponse["channel"]} channel */
function aliasFields(channel) {
  const attributes = { placeholder: "billing@example.com", spellcheck: false };
  return channel?.email ? [field("aliases", t("aliases"), { kind: "lines", hint: t("aliasesHint"), attributes })] : [];
}

/** The lists of senders, which only a mailbox has. @param {channels.GetChannelResponse} stored */
function sendersGroup({ channel }) {
  /** @param {"formSenders" | "allowedSenders"} name @param {string} placeholder */
  const addresses = (name, placeholder) =>
    field(name, t(name), { kind: "lines", hint: t(`${name}Hint`), attributes: { placeholder, spellcheck: false } });
  const fields = [addresses("formSenders", "noreply@example.com"), addresses("allowedSenders", "orders@example.com")];
  return { title: t("senders"), text: t("sendersText"), fields: channel?.email ? fields : [] };
}

/** The form shows a template's buttons as one text, with a line for each. @param {channels.GetChannelResponse} stored */
function templatesField({ settings }) {
  const multiline = { rows: 1, dir: "auto" };
  const columns = [
    { key: "name", label: t("templateName"), share: 2, attributes: required },
    { key: "language", label: t("language"), attributes: { required: true, placeholder: "en_US" } },
    {
      key: "text",
      label: t("templateText"),
      share: 4,
      isMultiline: true,
      attributes: { ...multiline, required: true },
    },
    { key: "header", label: t("templateHeader"), isBelow: true, attributes: { dir: "auto" } },
    { key: "buttons", label: t("templateButtons"), isBelow: true, isMultiline: true, attributes: multiline },
  ];
  /** @param {import("../../components/forms/editable-rows.js").Row} row */
  const toTemplate = ({ buttons = "", ...rest }) => ({
    ...rest,
    buttons: buttons
      .split("\n")
      .map((line) => line.trim())
      .filter(Boolean),
  });
  return field("templates", t("templates"), {
    kind: "rows",
    hint: t("templatesHint", { example: "{{first_name}}", numbered: "{{1}}" }),
    rows: { columns, addLabel: t("addTemplate"), max: LIMITS["channels.ChannelSettings.templates.items"] },
    read: () => (settings?.templates ?? []).map((template) => ({ ...template, buttons: template.buttons.join("\n") })),
    write: (rows) => [{ path: ["templates"], value: /** @type {Record<string, string>[]} */ (rows).map(toTemplate) }],
  });
}

/** A mailbox has no reply window, so it needs no reopening template. @param {channels.GetChannelResponse} stored */
function reopeningFields({ channel, settings }) {
  const usable = (settings?.templates ?? []).filter(isAutomatic).map(({ name }) => name);
  const options = named([...new Set(usable)]);
  const select = field("reopeningTemplate", t("reopeningTemplate"), {
    options: [["", t("noReopeningTemplate")], ...options],
    hint: t("reopeningTemplateHint", { example: "{{first_name}}" }),
  });
  return channel?.email ? [] : [select];
}

/**
 * @param {channels.GetChannelResponse} stored @param {channels.AdapterInfo[]} adapters @param {string[]} otherAccounts
 * @returns {import("../../components/page.js").FieldGroup[]}
 */
export function channelGroups(stored, adapters, otherAccounts) {
  const fallback = {
    key: "account",
    label: t("fallback"),
    options: optionsFor(["", ...otherAccounts], accountName),
    attributes: required,
  };
  /** @param {object} attributes */
  const limit = (attributes) => ({ kind: /** @type {const} */ ("number"), attributes: { min: 0, ...attributes } });
  return [
    connectionGroup(stored, adapters),
    {
      title: t("forCustomers"),
      text: t("forCustomersText"),
      fields: [
        field("displayName", t("displayName"), { attributes: { placeholder: "WeChat" } }),
        field("publicAddress", t("publicAddress"), { attributes: { placeholder: "help@example.com" } }),
        field("hotline", t("hotlineNumber"), { attributes: { type: "tel" } }),
      ],
    },
    sendersGroup(stored),
    {
      title: t("floods"),
      text: t("floodsText"),
      fields: [field("requestsPerHour", t("requestsPerHour"), limit({ max: 4_294_967_295, placeholder: "1000" }))],
    },
    {
      title: t("failover"),
      text: t("failoverText"),
      fields: [
        field("fallbackAccounts", t("fallbackOrder"), {
          kind: "rows",
          rows: {
            columns: [fallback],
            addLabel: t("addFallback"),
            max: LIMITS["channels.ChannelSettings.fallback_accounts.items"],
            isOrdered: true,
          },
        }),
      ],
    },
    {
      title: t("replyLimits"),
      text: t("replyLimitsText"),
      fields: [
        field("replyWindowHours", t("replyWindow"), limit({ max: 720, step: "any" })),
        field("replyQuota", t("replyQuota"), limit({ max: 1_000_000 })),
        templatesField(stored),
        ...reopeningFields(stored),
      ],
    },
  ];
}
