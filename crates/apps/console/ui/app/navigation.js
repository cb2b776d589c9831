// How the screens are grouped in the navigation rail.

/** @typedef {"inbox" | "team" | "customers" | "knowledge" | "wallboard" | "reports" | "measures" | "forecast" | "schedule" | "quality" | "coaching" | "surveys" | "incidents" | "search" | "cluster" | "settings"} ScreenName */

/**
 * An entry of the rail. It opens its first screen, and the others are tabs. The palette leads to the search screen,
 * and figures lead to their definitions.
 * @typedef {object} Group
 * @property {ScreenName | "insights" | "workforce"} name
 * @property {import("../components/icon.js").IconName} icon
 * @property {ScreenName[]} screens
 * @property {boolean} [isFooter] True for an entry at the end of the rail.
 */

/** @type {Group[]} */
const GROUPS = [
  { name: "inbox", icon: "inbox", screens: ["inbox"] },
  { name: "customers", icon: "contact", screens: ["customers"] },
  { name: "knowledge", icon: "book-open", screens: ["knowledge"] },
  { name: "team", icon: "users", screens: ["team"] },
  {
    name: "insights",
    icon: "chart-column",
    screens: ["wallboard", "reports", "surveys", "quality", "incidents"],
  },
  { name: "workforce", icon: "calendar-days", screens: ["schedule", "forecast", "coaching"] },
  { name: "cluster", icon: "server", screens: ["cluster"], isFooter: true },
  { name: "settings", icon: "settings", screens: ["settings"], isFooter: true },
];

/** Returns the groups with only the allowed screens, and without those that have none. @param {ScreenName[]} allowed */
export function groupsOf(allowed) {
  const groups = GROUPS.map((group) => ({ ...group, screens: group.screens.filter((name) => allowed.includes(name)) }));
  return groups.filter((group) => group.screens.length > 0);
}

/** The former settings pages, each with the page or the part that has its settings and its records now. */
const MERGED_SETTINGS = new Map(
  Object.entries({
    agents: "users/people",
    skills: "users/skills",
    languages: "users/languages",
    "agent-access": "access",
    "ticket-limits": "access",
    blocks: "spam/blocks",
    attachments: "spam/attachments",
    desk: "fields",
    "ticket-fields": "fields",
    intake: "rules/intake",
    macros: "rules/macros",
    procedures: "ai/procedures",
    models: "ai/models",
    keys: "integrations/keys",
    webhooks: "integrations/webhooks",
    crm: "integrations/crm",
    "data-export": "export/reports",
    regions: "sites/regions",
    history: "configuration",
    editor: "configuration/editor",
  }),
);
/** The former lists of the channels, each with the tab of a channel that replaces it. */
const CHANNEL_TABS = new Map(
  Object.entries({ bots: "bot", surveys: "survey", callbacks: "callback", hotlines: "hotline" }),
);

/** @param {string} page @param {string} record */
function movedSettingsPath(page, record) {
  const tab = CHANNEL_TABS.get(page);
  if (tab) return record ? `/settings/channels/${record}/${tab}` : `/settings/channels?find=${tab}`;
  if (page === "phone" && record) return `/settings/channels/${record}`;
  const merged = MERGED_SETTINGS.get(page);
  return merged && `/settings/${merged}${record && `/${record}`}`;
}

/** Returns the new address for the bookmark of a page that has moved, and otherwise undefined. @param {string[]} segments */
export function movedPath([screen, id, record = ""]) {
  if (screen === "settings") return movedSettingsPath(id ?? "", encodeURIComponent(record));
  if (screen === "conversations" && !id) return "/inbox/live";
  if (!["desk", "tickets", "conversations"].includes(screen ?? "")) return undefined;
  return id && id !== "notifications" ? `/inbox/all/${encodeURIComponent(id)}` : "/inbox";
}
