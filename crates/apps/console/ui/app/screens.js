// The console's screens. `navigation.js` groups them for the rail.

import { connection } from "../lib/api/connection.js";
import { signal } from "../lib/preact.js";
import { hasRole, me } from "./session.js";

/**
 * What a screen's `index.js` exports.
 * @typedef {object} ScreenModule
 * @property {() => import("../lib/preact.js").Children} Screen Renders the screen's `<main>` element.
 * @property {() => void} [start] Starts work that continues on other screens. Called once.
 * @property {{value: number}} [badge] A signal with the count to show in the rail and the title.
 * @property {{value: number}} [waitingChats] A signal with the number of chats that the title announces, which is part of the inbox.
 * @property {() => import("../lib/preact.js").Children} [Palette] Renders the command palette, which is part of the search.
 * @property {() => import("../lib/preact.js").Children} [Softphone] Renders the call bar, which is part of the inbox.
 * @property {() => import("../components/menu.js").MenuItems} [accountItems] Lists its entries for the account's menu.
 * @property {() => boolean} [confirmSignOut] Returns true if it asks the user first, and then signs them out itself.
 * @property {() => {path: string, title: string, place: string, keywords?: string, icon: import("../components/icon.js").IconName}[]} [pages] Lists its pages for the palette.
 */

/**
 * @typedef {object} Screen
 * @property {import("./navigation.js").ScreenName} name The first segment of its path.
 * @property {import("../components/icon.js").IconName} icon
 * @property {"ROLE_AGENT" | "ROLE_SUPERVISOR" | "ROLE_ADMIN"} role The lowest role that may open it.
 * @property {() => Promise<ScreenModule>} load
 */

/** @type {Screen[]} */
export const SCREENS = [
  { name: "inbox", icon: "inbox", role: "ROLE_AGENT", load: () => import("../inbox/index.js") },
  { name: "team", icon: "users", role: "ROLE_AGENT", load: () => import("../team/index.js") },
  { name: "customers", icon: "contact", role: "ROLE_AGENT", load: () => import("../customers/index.js") },
  { name: "knowledge", icon: "book-open", role: "ROLE_AGENT", load: () => import("../knowledge/index.js") },
  { name: "wallboard", icon: "layout-dashboard", role: "ROLE_SUPERVISOR", load: () => import("../wallboard/index.js") },
  { name: "reports", icon: "chart-column", role: "ROLE_SUPERVISOR", load: () => import("../reports/index.js") },
  { name: "measures", icon: "info", role: "ROLE_AGENT", load: () => import("../measures/index.js") },
  { name: "forecast", icon: "trending-up", role: "ROLE_SUPERVISOR", load: () => import("../forecast/index.js") },
  { name: "schedule", icon: "calendar-days", role: "ROLE_AGENT", load: () => import("../schedule/index.js") },
  { name: "quality", icon: "badge-check", role: "ROLE_AGENT", load: () => import("../quality/index.js") },
  { name: "coaching", icon: "graduation-cap", role: "ROLE_AGENT", load: () => import("../coaching/index.js") },
  { name: "surveys", icon: "star", role: "ROLE_SUPERVISOR", load: () => import("../surveys/index.js") },
  { name: "incidents", icon: "siren", role: "ROLE_AGENT", load: () => import("../incidents/index.js") },
  { name: "search", icon: "search", role: "ROLE_AGENT", load: () => import("../search/index.js") },
  { name: "cluster", icon: "server", role: "ROLE_ADMIN", load: () => import("../cluster/index.js") },
  { name: "settings", icon: "settings", role: "ROLE_AGENT", load: () => import("../settings/index.js") },
];

/** The screens that have loaded, by name. A screen whose files could not be fetched is null. */
export const modules = signal(/** @type {Record<string, ScreenModule | null>} */ ({}));

/** Returns the screens that the user may open. */
export function allowedScreens() {
  return SCREENS.filter((screen) => hasRole(screen.role));
}

/** Returns the address at which the user starts. */
export function homePath() {
  if (!hasRole("ROLE_ADMIN")) return hasRole("ROLE_SUPERVISOR") ? "/wallboard" : "/inbox";
  if (connection.info.value?.needsSetup) return "/settings/start";
  return me().agent ? "/inbox" : "/wallboard";
}

/** Loads the named screen, and then all others, because the node that serves them may fail later. @param {string} first */
export async function loadScreens(first) {
  /** @param {Screen} screen */
  async function load(screen) {
    const module = await screen.load().catch((error) => {
      console.error(error);
      return null;
    });
    module?.start?.();
    modules.value = { ...modules.value, [screen.name]: module };
  }
  const allowed = allowedScreens();
  await Promise.all(allowed.filter((screen) => screen.name === first).map(load));
  await new Promise((resolve) => setTimeout(resolve, 500));
  await Promise.all(allowed.filter((screen) => screen.name !== first).map(load));
}
