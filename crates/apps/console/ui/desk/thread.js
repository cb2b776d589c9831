// One of the agent's own conversations: its actions, transcript and composer, and the customer's details.

import { useOptions } from "../assist/options.js";
import { DeskTranscript } from "../assist/translation.js";
import { Dialog } from "../components/dialog.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { plain } from "../components/text.js";
import { toastError } from "../components/toast.js";
import { Details } from "../conversations/details.js";
import { IncidentScripts } from "../incidents/banner.js";
import { connection } from "../lib/connection.js";
import { duration } from "../lib/format.js";
import { useAction, useTick } from "../lib/hooks.js";
import { html, signal, useEffect, useMemo, useState } from "../lib/preact.js";
import { appendToReply, resolve, toggleHold } from "./actions.js";
import { CallbackCard } from "./callback.js";
import { ChannelDialog, channelActions } from "./channel-dialogs.js";
import { Composer } from "./composer.js";
import { ConsultDialog, Consultations } from "./consult.js";
import { ChannelWarning, currentChannel, useDelivery } from "./delivery.js";
import { t } from "./messages.js";
import { unsent } from "./outbox.js";
import { saved, setSaved } from "./saved.js";
import { indicate } from "./session.js";
import { useShortcuts } from "./shortcuts.js";
import { TransferDialog } from "./transfer.js";
import { customerName, excerpt, hasEnded, isFromCustomer, shownStage, stageOf } from "./work.js";
import { Removed, WrapUp } from "./wrap-up.js";

/** @typedef {import("./work.js").Work} Work */

const isPageVisible = signal(!document.hidden);
document.addEventListener("visibilitychange", () => (isPageVisible.value = !document.hidden));

/** Marks the customer's messages as read while the conversation is on the screen. @param {Work} work */
function useReadReceipts({ id, items }) {
  const newest = Number(items.findLast(isFromCustomer)?.sequence ?? 0);
  const isVisible = isPageVisible.value;
  useEffect(() => {
    if (!isVisible || newest <= saved(id, "agentRead")) return;
    setSaved(id, "agentRead", newest);
    indicate(id, false, newest);
  }, [newest, isVisible]);
}

/** @param {{work: Work, channel: string}} props */
function Title({ work, channel }) {
  useTick();
  const [{ summary }, stage] = [work, shownStage(work)];
  const isOpen = stage === "active" || stage === "onHold";
  const openFor = isOpen && t("openFor", { time: duration(connection.now() - Number(summary.openedWallMs)) });
  return html`<div class="grow">
    <div class="row">
      <h2 class="clip">${plain(customerName(summary))}</h2>
      ${stage !== "active" && html`<span class="badge">${t(stage)}</span>`}
    </div>
    <p class="muted sm clip">${[channel, summary.queue, connection.siteName(summary.site), openFor].filter(Boolean).join(" · ")}</p>
  </div>`;
}

/** Confirms the shortcut, because one stray key must not end a conversation. @param {{work: Work, onClose: () => void}} props */
function ResolveDialog({ work, onClose }) {
  return html`<${Dialog} title=${t("resolveTitle")} submitLabel=${t("resolve")} onSubmit=${() => resolve(work)} onClose=${onClose}>
    <p class="soft wrap">${t("resolveText", { name: excerpt(customerName(work.summary)) })}</p>
  <//>`;
}

/** @param {{work: Work, onConsulted: () => void, channelItems: import("../components/menu.js").MenuItem[]}} props */
function Actions({ work, onConsulted, channelItems }) {
  const [dialog, setDialog] = useState("");
  const action = useAction();
  const run = (/** @type {() => Promise<unknown>} */ step) => () => action.run(() => step().catch(toastError));
  const [hold, isHeld] = [run(() => toggleHold(work)), stageOf(work) === "onHold"];
  useShortcuts({
    h: hold,
    t: () => setDialog("transfer"),
    c: () => setDialog("consult"),
    e: () => setDialog("resolve"),
  });
  /** @param {import("../components/icon.js").IconName} name @param {string} label @param {() => void} onClick */
  const button = (
    name,
    label,
    onClick,
  ) => html`<button type="button" class="btn" title=${label} aria-busy=${action.busy}
    onClick=${onClick}>${icon(name)}<span class="label">${label}</span></button>`;
  /** @type {import("../components/menu.js").MenuItems} */
  const more = [
    { label: t("consult"), icon: "users", onSelect: () => setDialog("consult") },
    ...channelItems,
    { label: t("resolveWithWrapUp"), icon: "pencil", onSelect: run(() => resolve(work, true)) },
  ];
  const shared = { work, onConsulted, onClose: () => setDialog("") };
  return html`${button(isHeld ? "play" : "pause", t(isHeld ? "resume" : "hold"), hold)}
    ${button("arrow-right-left", t("transfer"), () => setDialog("transfer"))}
    ${button(
      "circle-check",
      t("resolve"),
      run(() => resolve(work)),
    )}
    <${Menu} class="btn square ghost" label=${t("more")} items=${more}>${icon("ellipsis")}<//>
    ${dialog === "transfer" && html`<${TransferDialog} ...${shared} />`}
    ${dialog === "consult" && html`<${ConsultDialog} ...${shared} />`}
    ${dialog === "resolve" && html`<${ResolveDialog} ...${shared} />`}`;
}

/** @param {Work} work */
function timerWarning(work) {
  const { warning } = work;
  const isShown =
    warning === "WARNING_FIRST_REPLY" || (warning === "WARNING_CUSTOMER_IDLE" && stageOf(work) === "active");
  return isShown && html`<div class="banner strip warn" role="alert">${icon("alarm-clock")}<p>${t(warning)}</p></div>`;
}

/** @param {{work: Work}} props */
export function Thread({ work }) {
  const { id, summary, items, notes } = work;
  const [consultations, setConsultations] = useState(0);
  // A narrow window has no room for the details next to the conversation, so a button shows them.
  const [showsDetails, setShowsDetails] = useState(false);
  const [channelDialog, setChannelDialog] = useState("");
  useReadReceipts(work);
  useOptions(id);
  const query = useDelivery(summary, items);
  const delivery = query.data;
  const { menu, remedies } = channelActions(summary, delivery, setChannelDialog);
  // Until the route is known, it is not known whether a stored reply has left.
  const readSequence = summary.asynchronous && !delivery ? undefined : saved(id, "customerRead");
  const stage = shownStage(work);
  const isOpen = stage === "active" || stage === "onHold";
  // After a transfer, the summary still names this agent, who may no longer change the tags.
  const isOwn = isOpen || hasEnded(work);
  const details = useMemo(
    () => html`<${Details} conversation=${isOwn ? summary : { ...summary, agent: "" }} />`,
    [summary, isOwn],
  );
  const hasOutcome = saved(id, "disposition") || saved(id, "summary");
  return html`<section class="thread" aria-label=${t("conversation")}>
      <div class="bar">
        <${Title} work=${work} channel=${currentChannel(summary, delivery)} />
        ${isOpen && html`<${Actions} work=${work} channelItems=${menu} onConsulted=${() => setConsultations(consultations + 1)} />`}
        <button type="button" class="btn square ghost toggle-details" aria-label=${t("details")} aria-expanded=${showsDetails}
          onClick=${() => setShowsDetails(!showsDetails)}>${icon("panel-right")}</button>
      </div>
      ${isOpen && html`<${IncidentScripts} conversation=${summary} onInsert=${(/** @type {string} */ text) => appendToReply(id, text)} />`}
      ${isOpen && timerWarning(work)}
      ${isOpen && html`<${Consultations} work=${work} started=${consultations} />`}
      <${CallbackCard} conversation=${summary} />
      <${DeskTranscript} conversation=${summary} items=${items} notes=${notes} unsent=${unsent(id)} readSequence=${readSequence}
        delivery=${delivery} isOpen=${isOpen} typing=${work.isTyping ? excerpt(customerName(summary)) : undefined} />
      ${isOpen && html`<${ChannelWarning} query=${query} items=${items} remedies=${remedies} />`}
      <${isOpen ? Composer : stage === "wrapUp" || hasOutcome ? WrapUp : Removed} work=${work} delivery=${delivery} />
      ${
        isOpen &&
        html`<${ChannelDialog} name=${channelDialog} id=${id} delivery=${delivery}
          onClose=${() => {
            setChannelDialog("");
            query.reload();
          }} />`
      }
    </section>
    <div class="details-pane ${showsDetails ? "shown" : ""}">${details}</div>`;
}
