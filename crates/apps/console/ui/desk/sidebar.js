// The desk's first column: status, offers, the lists and the agent's capacity.

import { navigate, route } from "../app/router.js";
import { me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Tabs } from "../components/menu.js";
import { html, useMemo, useState } from "../lib/preact.js";
import { openId } from "./alerts.js";
import { inboxCount } from "./inbox.js";
import { ConversationList, InboxList, isListInUse } from "./list.js";
import { t } from "./messages.js";
import { OfferCard } from "./offer.js";
import { OutboundButton } from "./outbound.js";
import { ShortcutsDialog, useShortcuts } from "./shortcuts.js";
import { StatusMenu, StatusNotices } from "./status.js";
import { agent, conversations, offers } from "./store.js";
import { byRisk, customerName, excerpt, stageOf } from "./work.js";

function Offers() {
  const newest = offers.value.at(-1);
  // An offer that arrives while the agent points at the list appears below it, so that no row moves.
  const isBelow = useMemo(isListInUse, [!newest]);
  return html`<div class="offers ${isBelow ? "below" : ""}">
    <p class="sr" aria-live="assertive">${newest && t("offerFrom", { name: excerpt(customerName(newest.conversation)) })}</p>
    ${offers.value.map((offer, at) => html`<${OfferCard} key=${offer.offerId} offer=${offer} isFirst=${at === 0} />`)}
  </div>`;
}

function Capacity() {
  if (!agent.value) return null;
  const { usedUnits, capacity } = agent.value;
  const count = conversations.value.filter((work) => ["active", "wrapUp"].includes(stageOf(work))).length;
  return html`<div class="load">
    <p class="row">
      <b>${t("capacity")}</b><span class="muted clip">${t("conversationCount", { count })}</span>
      <span class="end soft num">${usedUnits} / ${capacity}</span>
    </p>
    <span class="meter accent" style=${{ "--value": `${Math.min(100, (100 * usedUnits) / Math.max(1, capacity))}%` }} />
  </div>`;
}

/** Opens the next or the previous conversation in the list. @param {1 | -1} step */
function openNeighbor(step) {
  const list = byRisk(conversations.value);
  const at = list.findIndex(({ id }) => id === openId());
  const next = list.at(at < 0 ? 0 : (at + step) % list.length);
  if (next) navigate(`/desk/${next.id}`);
}

export function Sidebar() {
  const [tab, setTab] = useState(me().agent && route.value.query.get("tab") !== "mentions" ? "mine" : "mentions");
  const [showsShortcuts, setShowsShortcuts] = useState(false);
  useShortcuts({ j: () => openNeighbor(1), k: () => openNeighbor(-1), "?": () => setShowsShortcuts(true) });
  const tabs = [
    { id: "mine", label: t("mine"), count: conversations.value.filter((work) => stageOf(work) !== "removed").length },
    { id: "mentions", label: t("mentions"), count: inboxCount.value },
  ];
  return html`<section class="sidebar" aria-label=${t("conversations")}>
    <div class="bar">
      <h1>${t("desk")}</h1>
      <button type="button" class="btn square ghost end" aria-label=${t("shortcuts")} title=${t("shortcuts")}
        onClick=${() => setShowsShortcuts(true)}>${icon("keyboard")}</button>
      <${StatusMenu} />
    </div>
    <div class="views">
      <${Tabs} label=${t("conversations")} tabs=${tabs} selected=${tab} onSelect=${setTab} /><${OutboundButton} />
    </div>
    <${StatusNotices} />
    <${Offers} />
    <div class="scroll" role="tabpanel" aria-label=${t(tab === "mine" ? "mine" : "mentions")}>
      <${tab === "mine" ? ConversationList : InboxList} />
    </div>
    <${Capacity} />
    ${showsShortcuts && html`<${ShortcutsDialog} onClose=${() => setShowsShortcuts(false)} />`}
  </section>`;
}
