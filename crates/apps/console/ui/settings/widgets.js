// Each channel account's chat widget, and its embed code.

import { field, valueAt } from "../components/draft.js";
import { Copyable } from "../components/form-dialogs.js";
import { icon } from "../components/icon.js";
import { badge, list } from "../components/list.js";
import { Page, Panel, RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { LANGUAGES } from "../lib/i18n.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { loadRouting, namesIn } from "./routing/config.js";
import { t as routing } from "./routing/messages.js";

const PATH = "/settings/widget";
const DEFAULT_COLOR = "#4347d9";

/** @param {string} account */
export const widgetSettingsPath = (account) => `${PATH}/${encodeURIComponent(account)}`;
/** @param {string} account */
export const loadWidget = (account) => connection.call("WidgetService/GetWidgetSettings", { account });

/** Returns the channel accounts that can have a chat widget, with its state. @param {unknown} config */
export function loadWidgets(config) {
  const key = (/** @type {string} */ account, /** @type {string} */ name) =>
    String(valueAt(config, ["channel_account", account, name]));
  const accounts = namesIn(config, "channel_account").filter(
    (account) => !["email", "voice"].includes(key(account, "channel")),
  );
  return Promise.all(
    accounts.map(async (account) => ({ account, queue: key(account, "queue"), ...(await loadWidget(account)) })),
  );
}

/** @param {{account: string}} props */
export function TryWidgetLink({ account }) {
  return html`<a class="btn" href="/widget?account=${encodeURIComponent(account)}" target="_blank" rel="noopener">
    ${icon("external-link")}${t("tryWidget")}
  </a>`;
}

/** @param {string} account */
function embedCode(account) {
  const attribute = account.replace(/[&"<>]/g, (character) => `&#${character.charCodeAt(0)};`);
  return `<script src="${location.origin}/widget.js" data-account="${attribute}" async></script>`;
}

/** @returns {import("../components/page.js").FieldGroup[]} */
function widgetGroups() {
  const texts = Object.entries(LANGUAGES).map(([tag, language]) => ({
    title: t("textsIn", { language }),
    text: tag === "en" ? t("textsFallback") : undefined,
    fields: [
      field(`appearance.texts.${tag}.title`, t("widgetTitle"), { attributes: { lang: tag } }),
      field(`appearance.texts.${tag}.greeting`, routing("greeting"), {
        kind: "textarea",
        attributes: { lang: tag, rows: 2 },
      }),
      field(`appearance.texts.${tag}.closed`, routing("closed"), {
        kind: "textarea",
        attributes: { lang: tag, rows: 2 },
      }),
    ],
  }));
  const origins = {
    kind: /** @type {const} */ ("lines"),
    hint: t("originsHint"),
    attributes: { placeholder: "https://www.example.com" },
  };
  return [
    {
      title: t("availability"),
      text: t("disabledWidgetText"),
      fields: [field("enabled", t("enableWidget"), { kind: "flag" }), field("allowedOrigins", t("origins"), origins)],
    },
    {
      title: t("appearance"),
      fields: [
        field("appearance.color", t("color"), { attributes: { type: "color" } }),
        field("appearance.logo", t("logo"), { kind: "image", hint: t("logoHint") }),
      ],
    },
    {
      title: t("preChat"),
      text: t("preChatText"),
      fields: [
        field("appearance.askName", t("askName"), { kind: "flag" }),
        field("appearance.askEmail", t("askEmail"), { kind: "flag" }),
      ],
    },
    ...texts,
  ];
}

/** @param {{account: string}} props */
function WidgetPage({ account }) {
  async function load() {
    const { settings, revision } = await loadWidget(account);
    // A color input cannot be empty.
    const appearance = { ...settings?.appearance, color: settings?.appearance?.color || DEFAULT_COLOR };
    return { revision, settings: { ...settings, appearance } };
  }
  /** @param {Input<widget.WidgetSettings>} settings @param {Int64} revision */
  const save = (settings, revision) =>
    connection.call("WidgetService/SetWidgetSettings", { requestId: newId(), account, settings, revision });
  const query = useQuery(load, [account]);
  const actions = query.data?.settings.enabled && html`<${TryWidgetLink} account=${account} />`;
  return html`<${Page} title=${account} parent=${{ href: PATH, title: t("widget") }} actions=${actions}>
    ${whenLoaded(
      query,
      (initial) => html`
        <${Panel} title=${t("embedCode")} text=${t("embedText")}><${Copyable} label=${t("embedCode")} text=${embedCode(account)} /><//>
        <${RevisionForm} groups=${widgetGroups()} initial=${initial} load=${load} save=${save} onSaved=${query.reload} />`,
    )}
  <//>`;
}

function WidgetList() {
  const query = useQuery(async () => loadWidgets((await loadRouting()).config), []);
  return html`<${Page} title=${t("widget")} text=${t("widgetText")}>
    ${whenLoaded(query, (rows) =>
      list({
        label: t("widget"),
        rows,
        name: ({ account }) => account,
        href: ({ account }) => widgetSettingsPath(account),
        columns: [
          [t("channelAccount"), ({ account }) => account],
          [t("status"), ({ settings }) => (settings?.enabled ? badge(t("on"), "ok") : badge(t("off")))],
          [routing("queue"), ({ queue }) => queue],
          [t("origins"), ({ settings }) => settings?.allowedOrigins.join(", ") ?? ""],
        ],
        empty: { icon: "message-circle", title: t("nothingYet"), text: t("noWidgetsText") },
      }),
    )}
  <//>`;
}

/** @param {{record?: string}} props */
export function Widgets({ record }) {
  return record ? html`<${WidgetPage} account=${record} />` : html`<${WidgetList} />`;
}
