// The offers, each with its question and its countdown.

import { icon } from "../../components/icon.js";
import { plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { duration, stopwatch } from "../../lib/format.js";
import { useAction, useTick } from "../../lib/hooks.js";
import { ariaKeys, keyNames } from "../../lib/keys.js";
import { queueName, siteName } from "../../lib/names.js";
import { html, useMemo } from "../../lib/preact.js";
import { accept, decline } from "./actions.js";
import { channelName } from "../channels/channels.js";
import { isListInUse } from "../list/pointer.js";
import { t } from "../messages.js";
import { useActions } from "../shortcuts.js";
import { agent, offers } from "./store.js";
import { customerName, offerTitle } from "./work.js";
import { answer as answerCall } from "../voice/actions.js";
import { phoneOfferKind } from "../voice/labels.js";
import { t as phone } from "../voice/messages.js";
import { ringingFirst } from "../voice/model.js";

/** @typedef {import("./store.js").Offer} Offer */

/** Shows a conversation's language, if it is known. @param {string | undefined} tag */
export function languageBadge(tag) {
  const primary = /^[a-z]{2,3}\b/i.exec(tag ?? "")?.[0].toUpperCase();
  return (
    primary &&
    html`<span class="badge outline">${primary === "ZH" ? html`<span lang="zh">中文</span>` : primary}</span>`
  );
}

/** @param {{offer: Offer}} props */
function Countdown({ offer }) {
  useTick(250);
  const remainingMs = Math.max(0, offer.deadlineMs - Date.now());
  const seconds = Math.ceil(remainingMs / 1000);
  return html`<span class="ring num ${seconds <= 5 ? "bad" : "accent"}" role="timer" aria-label=${t("secondsLeft", { count: seconds })}>
    <svg viewBox="0 0 44 44" aria-hidden="true">
      <circle cx="22" cy="22" r="20" />
      <circle cx="22" cy="22" r="20" pathLength="1" stroke-dasharray="${remainingMs / Math.max(1, Number(offer.expiresInMs))} 1" />
    </svg>
    ${seconds < 100 ? t("seconds", { count: seconds }) : duration(remainingMs, "narrow")}
  </span>`;
}

/** @param {{offer: Offer, isFirst: boolean}} props */
function OfferCard({ offer, isFirst }) {
  const action = useAction();
  const answer = (/** @type {(offer: Offer) => Promise<unknown>} */ how) => () =>
    action.run(() => how(offer).catch(toastError));
  const { conversation } = offer;
  const kind = phoneOfferKind(conversation);
  const take = answer(kind ? answerCall : accept);
  useActions([isFirst && { label: t("keyAccept"), key: "accept", onSelect: take }]);
  const name = customerName(conversation);
  const site = conversation?.site !== agent.value?.site && conversation?.site;
  const facts = [
    channelName(conversation?.account),
    queueName(conversation?.queue),
    t("openFor", { time: stopwatch(conversation?.ageMs) }),
  ];
  return html`<div class="offer" role="group" aria-label=${offerTitle(conversation)}
    data-conversation=${conversation?.conversationId}>
    <div class="row">
      <${Countdown} offer=${offer} />
      <div class="grow">
        <p class="row">
          <b class="clip">${plain(name)}</b>${languageBadge(conversation?.language)}
          <span class="end xs toned accent medium num">${kind ? phone(`kind-${kind}`) : t("newOffer")}</span>
        </p>
        <p class="muted sm clip">${facts.filter(Boolean).join(" · ")}</p>
      </div>
    </div>
    ${offer.question && html`<p class="question" dir="auto"><q>${plain(offer.question.trim().replace(/\n\s*/g, "\n"))}</q></p>`}
    ${
      site &&
      html`<p class="row sm soft">
        ${icon("route", "s")}<span class="clip">${t("fromSite", { site: siteName(site) })}</span>
      </p>`
    }
    <div class="row">
      <button type="button" class="btn primary grow" aria-busy=${action.busy} aria-keyshortcuts=${isFirst ? ariaKeys("accept") : undefined}
        onClick=${take}>
        ${kind && kind !== "callback" ? [icon("phone"), phone("answer")] : t("accept")}${isFirst && html`<kbd aria-hidden="true">${keyNames("accept")}</kbd>`}
      </button>
      <button type="button" class="btn" onClick=${answer(decline)}>${t("decline")}</button>
    </div>
  </div>`;
}

export function Offers() {
  const newest = offers.value.at(-1);
  // An offer that arrives while the agent points at the list appears below it, so that no row moves.
  const isBelow = useMemo(isListInUse, [!newest]);
  return html`<div class="offers ${isBelow ? "below" : ""}">
    <p class="sr" aria-live="assertive">${newest && offerTitle(newest.conversation)}</p>
    ${ringingFirst(offers.value).map((offer, at) => html`<${OfferCard} key=${offer.offerId} offer=${offer} isFirst=${at === 0} />`)}
  </div>`;
}
