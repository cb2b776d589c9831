// The entry point of the customer widget: the launcher, and the panel with its two views.

import { connection, sleep } from "../lib/api/connection.js";
import { startTranslation } from "../lib/i18n.js";
import { computed, effect, html, render, untracked, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { Chat } from "./chat.js";
import { Home } from "./home.js";
import { connectToHost, isEmbedded, isOpen, options, showFrame, tellHost, toggle, wasToggled } from "./host.js";
import { t } from "./messages.js";
import {
  applyAppearance,
  companyName,
  extras,
  hostLanguages,
  icon,
  loadExtras,
  preChat,
  refreshWidget,
  widget,
} from "./parts.js";
import { identify, session } from "./session.js";

/** How often an idle widget asks whether sites were added. */
const IDLE_REFRESH_MS = 10 * 60_000;

function Panel() {
  const current = session.value;
  const more = extras.value;
  const hasChat =
    !!current &&
    !!(
      current.conversation.id.value ||
      current.conversation.ticketId.value ||
      current.outbox.entries.value[0] ||
      current.outbox.refusal.value
    );
  // The home view lists the other conversations that have news.
  const [view, setView] = useState(
    /** @type {"home" | "chat" | undefined} */ (extras.value?.hasOtherNews(current) ? "home" : undefined),
  );
  const isFormDue = !!current && !hasChat && preChat.value?.isDue(current);
  return html`<div class="panel" role=${isEmbedded ? "dialog" : undefined} aria-label=${isEmbedded ? companyName() : undefined}>
    ${
      current && !isFormDue && (view ? view === "chat" : hasChat)
        ? html`<${Chat} session=${current} onBack=${() => setView("home")} onRestart=${() => setView("chat")} />`
        : html`<${Home} session=${current} onStart=${() => setView("chat")} />
          ${current && more && html`<${more.Call} session=${current} />`}`
    }
    <p class="credit">${t("poweredBy")}</p>
  </div>`;
}

function Launcher() {
  const current = session.value;
  const count =
    isOpen.value || !current
      ? 0
      : current.conversation.unread.value + (extras.value?.unreadTickets(current).length ?? 0);
  const unread = count > 0 ? t("unread", { count }) : "";
  return html`<button type="button" class="launcher" aria-expanded=${isOpen.value} onClick=${() => toggle(!isOpen.peek())}
      aria-label=${isOpen.value ? t("closeChat") : `${t("openChat")}${unread && `, ${unread}`}`}>
      ${icon(isOpen.value ? "chevron-down" : "message-circle")}
      ${count > 0 && html`<span class="count danger">${count > 9 ? "9+" : count}</span>`}
    </button>
    <p class="sr" aria-live="polite">${unread}</p>`;
}

const isLeft = () =>
  options.value.position
    ? options.value.position === "left"
    : widget.value?.appearance?.position === "WIDGET_POSITION_LEFT";

function App() {
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const fillsWindow = isOpen.value && (!isEmbedded || options.value.fullScreen);
  const hasLauncher = !fillsWindow && options.value.launcher !== "hidden";
  useLayoutEffect(() => {
    // The host page can close the panel while the focus is elsewhere.
    if (!wasToggled || (!isOpen.value && !document.hasFocus())) return;
    const target =
      root.current?.querySelector(isOpen.value ? "[data-first]" : ".launcher") ?? root.current?.querySelector("button");
    if (target instanceof HTMLElement) target.focus();
  }, [isOpen.value]);
  return html`<main ref=${root} class="widget ${fillsWindow ? "full" : ""} ${isLeft() ? "left" : ""}" aria-label=${t("chat")}>
    ${isOpen.value && html`<${Panel} key=${session.value} />`}${hasLauncher && html`<${Launcher} />`}
  </main>`;
}

async function start() {
  const info = connection.call("ConsoleService/GetConsoleInfo", {}, { anonymous: true, patienceMs: Infinity });
  const translation = connectToHost().then(() => startTranslation(["widget"], hostLanguages));
  [connection.info.value] = await Promise.all([info, refreshWidget(), translation]);
  connection.prefer(widget.peek()?.site ?? "");
  effect(applyAppearance);
  const identity = computed(() => options.value.identity ?? "");
  identity.subscribe((jwt) => void identify(jwt));

  // Most visitors never chat, and their pages make almost no calls.
  let isWatching = false;
  effect(() => {
    if (isWatching || !(isOpen.value || session.value?.conversation.id.value)) return;
    isWatching = true;
    untracked(() => void connection.start());
  });
  void (async () => {
    for (await sleep(IDLE_REFRESH_MS); !isWatching; await sleep(IDLE_REFRESH_MS)) await connection.probe();
  })();
  connection.info.subscribe((known) => tellHost({ type: "sites", urls: known?.endpoints.map(({ url }) => url) }));
  addEventListener("keydown", (event) => event.key === "Escape" && !event.isComposing && toggle(false));
  showFrame(() => t("chat"), isLeft);
  render(html`<${App} />`, document.body);
}

await start();
// This does not wait for the panel to open, because the node that served the page may be gone by then.
await loadExtras();
