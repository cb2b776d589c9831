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
