// The conversation view: its header, the place in the queue, and the composer.

import { connection } from "../lib/api/connection.js";
import { number } from "../lib/format.js";
import { isSendKey } from "../lib/send-key.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import {
  Face,
  IconButton,
  MinimizeButton,
  Problem,
  authorName,
  botParts,
  catchFocus,
  extras,
  icon,
  preChat,
  waitText,
} from "./parts.js";
import { isIdentityRefused } from "./session.js";
import { Transcript } from "./transcript.js";

/** @typedef {import("./session.js").Session} Session */
/** @typedef {import("./conversation.js").Conversation} Conversation */

const ANNOUNCE_INTERVAL_MS = 15_000;

/** Tells screen readers about a text, at most once in an interval. @param {{text: string}} props */
function Announcement({ text }) {
  const [spoken, setSpoken] = useState({ text: "", atMs: 0 });
  useEffect(() => {
    if (text === spoken.text) return undefined;
    const timer = setTimeout(
      () => setSpoken({ text, atMs: Date.now() }),
      Math.max(0, spoken.atMs + ANNOUNCE_INTERVAL_MS - Date.now()),
    );
    return () => clearTimeout(timer);
  }, [text]);
  return html`<p class="sr" role="status">${spoken.text}</p>`;
}

/** @param {{summary: api.CustomerConversationSummary}} props */
function Place({ summary: { position, waitEstimate, asynchronous } }) {
  const promise = html`<p class="row top note muted">${icon("shield-check", "s")}${t("waits")}</p>`;
  if (asynchronous) return html`<div class="box lift" role="status">${promise}</div>`;
  // A conversation that is being offered to an agent has no position, and is next.
  const [place, wait] = [Math.max(1, position), waitEstimate && waitText(waitEstimate)];
  return html`<div class="box lift stack place">
    <dl>
      <div><dt>${t("place")}</dt><dd>${number(place)}</dd></div>
      <div><dt>${t("wait")}</dt><dd class=${wait ? "" : "unknown"}>${wait ?? t(position ? "waitUnknown" : "waitOver")}</dd></div>
    </dl>
    ${promise}
    <${Announcement} text=${t(wait ? "placeAndWait" : "placeOnly", { place, wait: wait ?? "" })} />
  </div>`;
}

/** @param {import("../lib/api/connect.js").ApiError} error */
export function refusalText({ reason, metadata }) {
  if (reason === "RATE_LIMITED") return t(metadata.per === "customer" ? "refusedDaily" : "refusedBusy");
  if (reason === "MESSAGE_TOO_LARGE") return t("refusedLong");
  if (reason === "CONVERSATION_FULL") return t("refusedFull");
  return t(reason.startsWith("CONVERSATION_") ? "refusedEnded" : "refused");
}

/** @param {{session: Session, onSent: () => void}} props */
function Composer({ session, onSent }) {
  const [{ draft, outbox, conversation }, more] = [session, extras.value];
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  useLayoutEffect(() => {
    const field = form.current?.querySelector("textarea");
    if (!field) return;
    field.style.height = "";
    if (draft.value && field.scrollHeight > 0) field.style.height = `${field.scrollHeight}px`;
  }, [draft.value]);
  /** @param {string} text */
  function edit(text) {
    draft.value = text;
    if (outbox.refusal.peek()?.reason === "MESSAGE_TOO_LARGE") outbox.refusal.value = undefined;
    conversation.setTyping(text !== "");
  }
  /** @param {Event} event */
  function send(event) {
    event.preventDefault();
    const [text, attachments] = [draft.peek().trim(), more ? more.takeFiles(session) : []];
    if (!attachments || (!text && attachments.length === 0)) return;
    edit("");
    outbox.add(text, attachments);
    form.current?.querySelector("textarea")?.focus();
    onSent();
  }
  return html`${more && html`<${more.Tray} session=${session} />`}
  <form ref=${form} class="input write" onSubmit=${send}>
    <textarea ref=${catchFocus} rows="1" dir="auto" enterkeyhint="send" aria-label=${t("message")} value=${draft.value}
      placeholder=${t(conversation.isWaiting.value ? "writeWaiting" : "write")}
      onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => edit(event.currentTarget.value)}
      onKeyDown=${(/** @type {KeyboardEvent} */ event) => isSendKey(event) && send(event)} />
    ${more && html`<${more.AttachButton} session=${session} />`}
    <button class="btn square primary" aria-label=${t("send")}>${icon("arrow-up")}</button>
  </form>`;
}

/** @param {{conversation: Conversation, onBack?: () => void, onEnd: () => void}} props */
function Header({ conversation, onBack, onEnd }) {
  const { summary, isWaiting, hasEnded } = conversation;
  const agent = isWaiting.value ? undefined : conversation.agent.value;
  const isHeld = summary.value?.state === "CONVERSATION_STATE_ON_HOLD";
  const status = hasEnded.value
    ? t("ended")
    : isWaiting.value
      ? t(summary.value?.asynchronous ? "repliesLater" : "finding")
      : isHeld
        ? t("held")
        : agent
          ? authorName()
          : t("writeToUs");
  return html`<header>
    ${onBack && html`<${IconButton} label=${t("back")} name="chevron-left" onClick=${onBack} />`}
    <${Face} author=${agent} size="m" />
    <div class="grow"><h1 class="clip" dir="auto">${authorName(agent)}</h1><p class="sm clip" dir="auto">${conversation.isWithBot.value ? t("botAnswers") : status}</p></div>
    ${
      summary.value &&
      !hasEnded.value &&
      extras.value &&
      html`<button type="button" class="btn small outlined" onClick=${onEnd}>${t("end")}</button>`
    }
    <${MinimizeButton} />
  </header>`;
}

/** @param {{session: Session, onBack?: () => void, onRestart?: () => void}} props */
export function Chat({ session, onBack, onRestart }) {
  const [{ conversation, outbox }, more] = [session, extras.value];
  const [confirmingId, setConfirmingId] = useState("");
  const scroller = useRef(/** @type {HTMLElement | null} */ (null));
  useEffect(() => {
    const markRead = () => document.hidden || conversation.isScrolledUp.value || conversation.markRead();
    markRead();
    document.addEventListener("visibilitychange", markRead);
    return () => document.removeEventListener("visibilitychange", markRead);
  }, [conversation.items.value, conversation.shared.value, conversation.isScrolledUp.value]);
  function restart() {
    onRestart?.();
    conversation.select("");
    outbox.refusal.value = undefined;
  }
  const [summary, typist, refusal] = [conversation.summary.value, conversation.typist.value, outbox.refusal.value];
  const bot = conversation.isWithBot.value ? botParts.value : undefined;
  const history = more?.historyParts.value;
  const form = session.needsForm.value ? preChat.value : undefined;
  const canWrite = !conversation.hasEnded.value || !!conversation.ticketId.value;
  // Without a composer, the customer cannot shorten a message.
  const isRefusalObsolete = !canWrite && refusal?.reason === "MESSAGE_TOO_LARGE";
  return html`<${Header} conversation=${conversation} onBack=${onBack} onEnd=${() => setConfirmingId(conversation.id.peek())} />
    <div aria-live="polite">
      ${
        connection.reconnecting.value &&
        html`<p class="banner warn offline">${icon("wifi-off")}
          <span>${connection.blocked.value ? t("streamBlocked") : html`<b>${t("reconnecting")}</b> ${t("keepWriting")}`}</span></p>`
      }
    </div>
    ${more && html`<${more.Call} session=${session} isInChat />`}
    ${more && html`<${more.Notices} session=${session} canFold />`}
    <div ref=${scroller} class="thread" role="group" tabindex="0" aria-label=${t("history")}>
      <div class="pane">
        <${Transcript} session=${session} />
        ${
          typist &&
          html`<div class="msg">
            <${Face} author=${typist} /><p class="bubble typing"><i /><i /><i /><span class="sr">${t("typing", { name: authorName(typist) })}</span></p>
          </div>`
        }
        ${form && html`<${form.Again} session=${session} />`}
        ${bot && html`<${bot.BotChoices} session=${session} />`}
        ${summary && conversation.isWaiting.value && html`<${Place} summary=${summary} />`}
        ${history && html`<${history.TicketFooter} session=${session} />`}
        ${more && html`<${more.Offers} session=${session} />`}
        ${more && html`<${more.Ended} conversation=${conversation} onRestart=${onRestart && restart} />`}
      </div>
    </div>
    ${more && html`<${more.NewReplies} conversation=${conversation} scroller=${scroller} />`}
    <div class="stack dock">
      ${bot && html`<${bot.PersonButton} session=${session} />`}
      ${refusal && !isRefusalObsolete && html`<${Problem} text=${refusalText(refusal)} />`}
      ${isIdentityRefused.value && html`<${Problem} text=${t("identityRefused")} />`}
      ${
        outbox.hasFailed.value &&
        outbox.entries.value.length > 0 &&
        html`<${Problem} text=${t("failed")}>
          <button type="button" class="btn small" onClick=${() => outbox.flush()}>${t("retry")}</button>
        <//>`
      }
      ${
        canWrite &&
        !form &&
        (more && !conversation.hasEnded.value && confirmingId === summary?.conversationId
          ? html`<${more.ConfirmEnd} conversation=${conversation} onCancel=${() => setConfirmingId("")} />`
          : html`<${Composer} session=${session} onSent=${() => scroller.current?.scrollTo(0, 0)} />`)
      }
    </div>`;
}
