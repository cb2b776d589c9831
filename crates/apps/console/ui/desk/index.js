// The agent desk: `/desk` and `/desk/CONVERSATION_ID`.

import { beforeSignOut, hasRole, me } from "../app/session.js";
import { Empty, Loading } from "../components/states.js";
import { toastError } from "../components/toast.js";
import { ObservedConversation } from "../conversations/observed.js";
import { computed, html, useEffect } from "../lib/preact.js";
import { setStatus, startTidying } from "./actions.js";
import { openId } from "./alerts.js";
import { refreshCatalog } from "./catalog.js";
import { inbox, inboxCount, markMentionRead, pollInbox } from "./inbox.js";
import { t } from "./messages.js";
import { startOutbox } from "./outbox.js";
import { startSaved } from "./saved.js";
import { logIn, logOut, sessionError } from "./session.js";
import { Sidebar } from "./sidebar.js";
import { agent, conversations, findWork, missingCells, offers, unreadCount } from "./store.js";
import { Thread } from "./thread.js";

export { takeOver } from "./actions.js";

const CATALOG_REFRESH_MS = 60_000;

export const badge = computed(
  () => offers.value.length + conversations.value.filter(unreadCount).length + inboxCount.value,
);

/** Starts the work that continues on other screens. A supervisor's agent logs in only when it is needed. */
export function start() {
  startSaved();
  startOutbox();
  startTidying();
  beforeSignOut.add(logOut);
  if (me().agent && !hasRole("ROLE_SUPERVISOR")) logIn();
  void pollInbox();
  void refreshCatalog();
  setInterval(refreshCatalog, CATALOG_REFRESH_MS);
}

/** Explains why no conversation is open, and offers the next step. */
function Placeholder() {
  if (!me().agent) {
    return html`<${Empty} icon="headset" tone="neutral" title=${t("noAgent")} text=${t("noAgentText")}>
      ${hasRole("ROLE_ADMIN") && html`<a class="btn" href="/settings/users">${t("openUsers")}</a>`}
    <//>`;
  }
  if (sessionError.value)
    return html`<${Empty} icon="log-out" tone="neutral" title=${t("offline")} text=${t("offlineText")} />`;
  if (!missingCells.value || !agent.value) return html`<${Loading} />`;
  if (conversations.value.length > 0)
    return html`<${Empty} icon="messages-square" title=${t("choose")} text=${t("chooseText")} />`;
  if (agent.value.status?.ready)
    return html`<${Empty} icon="inbox" tone="ok" title=${t("waiting")} text=${t("waitingText")} />`;
  const goReady = () => setStatus({ ready: true, reason: "" }).catch(toastError);
  return html`<${Empty} icon="coffee" title=${t("youAreNotReady")} text=${t("youAreNotReadyText")}>
    <button type="button" class="btn primary" onClick=${goReady}>${t("goReady")}</button>
  <//>`;
}

/** @param {{id?: string}} props */
function Selection({ id }) {
  const work = findWork(id);
  const hasUnreadMention = inbox.value.some(
    (item) => item.conversationId === id && item.kind === "INBOX_KIND_MENTION" && !item.read,
  );
  useEffect(() => void (id && hasUnreadMention && markMentionRead(id)), [id, hasUnreadMention]);
  if (work) return html`<${Thread} key=${id} work=${work} />`;
  const isKnown = !me().agent || missingCells.value || sessionError.value;
  return id && isKnown
    ? html`<${ObservedConversation} key=${id} id=${id} />`
    : html`<div class="placeholder"><${Placeholder} /></div>`;
}

export function Screen() {
  useEffect(() => void (me().agent && !sessionError.value && logIn()), [me().agent]);
  return html`<main class="desk"><${Sidebar} /><${Selection} id=${openId()} /></main>`;
}
