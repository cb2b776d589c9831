// The settings screen: a list of sections, each with its own URL.

import { t as app } from "../app/messages.js";
import { route } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { t as assist } from "../assist/messages.js";
import { Models } from "../assist/settings.js";
import { CurrentDialog, showDialog } from "../components/form-dialogs.js";
import { icon } from "../components/icon.js";
import { t as common } from "../components/messages.js";
import { Page } from "../components/page.js";
import { Empty } from "../components/states.js";
import { html, useLayoutEffect, useRef } from "../lib/preact.js";
import { RegionSettings } from "../regions/settings.js";
import { SurveySettings } from "../surveys/settings.js";
import { ApiKeys } from "./api-keys.js";
import { Audit } from "./audit.js";
import { Backups } from "./backups/index.js";
import { t as backups } from "./backups/messages.js";
import { Bots } from "./bots/index.js";
import { t as bots } from "./bots/messages.js";
import { CannedReplies } from "./canned-replies.js";
import { Attachments } from "./channels/attachments.js";
import { Blocks } from "./channels/blocks.js";
import { Callbacks } from "./channels/callbacks.js";
import { Channels } from "./channels/channels.js";
import { Crm } from "./channels/crm.js";
import { Hotlines } from "./channels/hotlines.js";
import { t as channels } from "./channels/messages.js";
import { DeskLists } from "./desk-lists.js";
import { GetStarted } from "./get-started.js";
import { t } from "./messages.js";
import { Preferences } from "./preferences.js";
import { Retention } from "./retention.js";
import { Editor } from "./routing/editor.js";
import { Entries } from "./routing/entries.js";
import { History } from "./routing/history.js";
import { t as routing } from "./routing/messages.js";
import { SCHEMAS } from "./routing/schemas.js";
import { ticketSections } from "./tickets/index.js";
import { Users } from "./users.js";
import { Webhooks } from "./webhooks.js";
import { Widgets } from "./widgets.js";

/**
 * @typedef {object} Section
 * @property {string} name The second segment of its path. The third one goes to `View` as `record`.
 * @property {string} title
 * @property {import("../components/icon.js").IconName} icon
 * @property {Function} View
 * @property {import("./routing/schemas.js").Schema} [schema]
 */

/** @returns {{title?: string, isPersonal?: boolean, sections: Section[]}[]} */
function sectionGroups() {
  const entries = Object.entries(SCHEMAS).map(([name, schema]) => ({
    name,
    title: routing(schema.texts[0]),
    icon: schema.icon,
    View: Entries,
    schema,
  }));
  return [
    { sections: [{ name: "start", title: t("getStarted"), icon: "zap", View: GetStarted }] },
    {
      title: t("personal"),
      isPersonal: true,
      sections: [
        { name: "preferences", title: app("preferences"), icon: "sliders-horizontal", View: Preferences },
        { name: "replies", title: t("cannedReplies"), icon: "file-text", View: CannedReplies },
      ],
    },
    {
      title: routing("routing"),
      sections: [
        ...entries,
        { name: "editor", title: routing("editor"), icon: "code", View: Editor },
        { name: "history", title: routing("history"), icon: "history", View: History },
      ],
    },
    {
      title: channels("channels"),
      sections: [
        { name: "channels", title: channels("channels"), icon: "plug", View: Channels },
        { name: "hotlines", title: channels("hotlines"), icon: "phone", View: Hotlines },
        { name: "callbacks", title: channels("callbacks"), icon: "phone-outgoing", View: Callbacks },
        { name: "blocks", title: channels("blocks"), icon: "shield-alert", View: Blocks },
        { name: "regions", title: app("regions"), icon: "globe", View: RegionSettings },
        { name: "surveys", title: app("surveys"), icon: "star", View: SurveySettings },
        { name: "attachments", title: channels("attachments"), icon: "paperclip", View: Attachments },
      ],
    },
    ticketSections(),
    {
      title: t("workspace"),
      sections: [
        { name: "widget", title: t("widget"), icon: "message-circle", View: Widgets },
        { name: "bots", title: bots("bots"), icon: "bot", View: Bots },
        { name: "models", title: assist("title"), icon: "sparkles", View: Models },
        { name: "desk", title: t("deskLists"), icon: "list", View: DeskLists },
      ],
    },
    {
      title: t("access"),
      sections: [
        { name: "users", title: t("users"), icon: "users", View: Users },
        { name: "keys", title: t("apiKeys"), icon: "key-round", View: ApiKeys },
        { name: "webhooks", title: t("webhooks"), icon: "webhook", View: Webhooks },
        { name: "crm", title: "CRM", icon: "database", View: Crm },
        { name: "audit", title: t("audit"), icon: "scroll-text", View: Audit },
      ],
    },
    {
      title: backups("operations"),
      sections: [
        { name: "backups", title: backups("backups"), icon: "package", View: Backups },
        { name: "retention", title: t("retention"), icon: "trash-2", View: Retention },
      ],
    },
  ];
}

/** Lists the sections that the user may open. */
export function pages() {
  return sectionGroups()
    .filter((group) => group.isPersonal || hasRole("ROLE_ADMIN"))
    .flatMap((group) => group.sections)
    .map((section) => ({ path: `/settings/${section.name}`, title: section.title, icon: section.icon }));
}

export function Screen() {
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const all = sectionGroups();
  const groups = all.filter((group) => group.isPersonal || hasRole("ROLE_ADMIN"));
  const allowed = groups.flatMap((group) => group.sections);
  const [, name, record] = route.value.segments;
  const section =
    all.flatMap((group) => group.sections).find((other) => other.name === name) ?? /** @type {Section} */ (allowed[0]);
  const place = `${section.name}/${record}/${route.value.query.has("new")}`;
  useLayoutEffect(() => {
    // The link or the dialog that led here may be gone, and the focus with it.
    if (!document.activeElement?.closest("nav")) main.current?.querySelector("h1")?.focus();
    main.current?.querySelector(".sections [aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });
    return () => showDialog();
  }, [place]);
  return html`<main ref=${main} class="page-layout">
    <nav class="sections" aria-label=${app("settings")}>
      <p class="bar">${app("settings")}</p>
      <div class="scroll">${groups.map(
        ({ title, sections }) => html`
          ${title && html`<p class="group">${title}</p>`}
          <ul aria-label=${title}>${sections.map(
            (item) => html`<li key=${item.name}>
              <a href="/settings/${item.name}" aria-current=${item === section ? "page" : undefined}>${icon(item.icon)}${item.title}</a>
            </li>`,
          )}</ul>`,
      )}
      </div>
    </nav>
    ${
      allowed.includes(section)
        ? html`<${section.View} key=${place} record=${record} schema=${section.schema} path="/settings/${section.name}" />`
        : html`<${Page} title=${section.title}>
          <${Empty} icon="lock" tone="neutral" title=${common("notPermitted")} text=${app("needsRole", { role: app("ROLE_ADMIN") })} />
        <//>`
    }
    <${CurrentDialog} />
  </main>`;
}
