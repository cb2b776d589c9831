// The frame around every screen: navigation, the connection banner and toasts.

import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { t as common } from "../components/messages.js";
import { Empty, Loading } from "../components/states.js";
import { Avatar } from "../components/text.js";
import { Toasts } from "../components/toast.js";
import { connection } from "../lib/connection.js";
import { time } from "../lib/format.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { navigate, route } from "./router.js";
import { SCREENS, homeScreen, loadScreens, modules } from "./screens.js";
import { expired, hasRole, me, signOut } from "./session.js";
import { ExpiredDialog } from "./sign-in.js";

/** How long the banner confirms a recovery, which is often too fast to notice. */
const RECOVERED_MS = 5_000;

function ConnectionBanner() {
  const isReconnecting = connection.reconnecting.value;
  const wasReconnecting = useRef(false);
  const [hasRecovered, setRecovered] = useState(false);
  useEffect(() => {
    setRecovered(wasReconnecting.current && !isReconnecting);
    wasReconnecting.current = isReconnecting;
    const timer = setTimeout(() => setRecovered(false), RECOVERED_MS);
    return () => clearTimeout(timer);
  }, [isReconnecting]);
  const site = connection.endpoint.value?.siteName ?? location.host;
  const lastUpdate = time(connection.lastContactMs, { second: "2-digit" });
  return html`<div class="connection" role="status" aria-label=${t("connection")}>
    ${
      isReconnecting &&
      html`<div class="banner warn">${icon("wifi-off")}
        <p><strong>${t("reconnecting", { site })}</strong> ${t("reconnectingText", { time: lastUpdate })}</p></div>`
    }
    ${
      hasRecovered &&
      !isReconnecting &&
      html`<div class="banner ok">${icon("circle-check")}
        <p><strong>${t("reconnected", { site })}</strong> ${t("reconnectedText")}</p></div>`
    }
  </div>`;
}

/** @param {{current: import("./screens.js").Screen}} props */
function Rail({ current }) {
  const screens = SCREENS.filter(
    (screen) =>
      hasRole(screen.role) &&
      (screen.name !== "desk" || me().agent || screen === current || !hasRole("ROLE_SUPERVISOR")),
  );
  const count = (/** @type {string} */ name) => modules.value[name]?.badge?.value ?? 0;
  const total = screens.reduce((sum, screen) => sum + count(screen.name), 0);
  const title = `${total > 0 ? `(${total}) ` : ""}${t(current.name)} · Antiphon`;
  useEffect(() => {
    document.title = title;
  }, [title]);
  const name = me().displayName || me().name;
  /** @type {import("../components/menu.js").MenuItems} */
  const items = [
    { label: t("preferences"), icon: "sliders-horizontal", onSelect: () => navigate("/settings/preferences") },
    { label: t("signOut"), icon: "log-out", onSelect: signOut },
  ];
  return html`<nav class="rail" aria-label=${t("main")}>
    <img class="logo" src="/assets/favicon.svg" alt="Antiphon" />
    ${screens.map(
      (screen) => html`<a key=${screen.name} href="/${screen.name}" class=${screen.name === "settings" ? "foot" : ""}
        aria-current=${screen === current ? "page" : undefined}>
        ${icon(screen.icon)}${t(screen.name)}${count(screen.name) > 0 && html`<span class="count">${count(screen.name)}</span>`}
      </a>`,
    )}
    <${Menu} class="account" label=${t("account", { name })} items=${items}><${Avatar} name=${name} /><//>
  </nav>`;
}

/** A browser does not fetch a module again after a failure, so this offers a reload from a node that answers. */
function NotLoaded() {
  return html`<${Empty} icon="unplug" tone="bad" title=${common("loadFailed")}>
    <a class="btn" href=${connection.url.value + location.pathname + location.search}>${common("retry")}</a>
  <//>`;
}

/** @param {{screen: import("./screens.js").Screen}} props */
function CurrentScreen({ screen }) {
  const module = modules.value[screen.name];
  if (module) return html`<${module.Screen} />`;
  return html`<main class="page">
    <header class="bar"><h1>${t(screen.name)}</h1></header>
    ${
      hasRole(screen.role)
        ? html`<${module === null ? NotLoaded : Loading} />`
        : html`<${Empty} icon="lock" tone="neutral" title=${common("notPermitted")} text=${t("needsRole", { role: t(screen.role) })} />`
    }
  </main>`;
}

export function Shell() {
  const named = SCREENS.find(({ name }) => name === route.value.segments[0]);
  const screen =
    named ?? /** @type {import("./screens.js").Screen} */ (SCREENS.find(({ name }) => name === homeScreen()));
  useEffect(() => void (named || navigate(`/${screen.name}`, { replace: true })), [named]);
  useEffect(() => void loadScreens(screen.name), []);
  return html`<div class="app">
    <${Rail} current=${screen} />
    <div class="workspace"><${ConnectionBanner} /><${CurrentScreen} screen=${screen} /></div>
    <${Toasts} />
    ${expired.value && html`<${ExpiredDialog} />`}
  </div>`;
}
