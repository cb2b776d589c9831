// The composer in a chat that the user does not handle: whispers for staff, and barging in for supervisors.
//
// Invariant: each mode has a draft of its own, apart from the ticket's reply, and only the user changes the mode. A
// whisper can therefore not reach the customer.

import { hasRole } from "../../app/session.js";
import { useTypingTarget } from "../../app/shortcuts.js";
import { icon } from "../../components/icon.js";
import { ErrorBanner } from "../../components/states.js";
import { connection } from "../../lib/api/connection.js";
import { isSendKey, useAction } from "../../lib/hooks.js";
import { html, useId, useRef, useState } from "../../lib/preact.js";
import { saved, setDraft } from "../thread/saved.js";
import { isPhoneThread } from "../voice/model.js";
import { isPhoneLine } from "../voice/softphone.js";
import { t } from "./messages.js";
import { hasEnded, isLive } from "./summary.js";

const MODES = /** @type {const} */ ({
  whisper: { method: "SupervisorService/Whisper", icon: "lock", hint: "whisperHint", send: "sendWhisper" },
  barge: { method: "SupervisorService/Barge", icon: "megaphone", hint: "bargeHint", send: "sendBarge" },
});

/** @typedef {keyof typeof MODES} Mode */

/**
 * Returns whether this composer replaces the ticket's, and the action that switches between them. Once it is shown, it
 * stays: a user who is about to whisper must not find a reply field in its place. While it `isPending`, neither is shown.
 * @param {import("../ticket/page.js").Item} item @param {boolean} canReply @param {import("./watch.js").Watching} watching
 */
export function useWhispering({ ticket, work, watched }, canReply, { isAwaited, isInvited }) {
  const [choice, setChoice] = useState(/** @type {boolean | undefined} */ (undefined));
  const wasDefault = useRef(false);
  const isOffered = !!watched?.isFollowed && !hasEnded(watched.conversation);
  const isPreferred = isInvited || !canReply;
  if (isOffered && isPreferred) wasDefault.current = true;
  const isOn = !work && (!ticket || (choice ?? wasDefault.current));
  const toggle = () => setChoice(!isOn);
  /** @type {import("../shortcuts.js").Action | false} */
  const action = !!ticket &&
    (isOn || isOffered) && {
      label: t(isOn ? "writeInTicket" : "whisper"),
      icon: isOn ? "pencil" : "lock",
      onSelect: toggle,
    };
  return { isOn, isPending: isAwaited && isPreferred && choice === undefined, action };
}

/** Stands where nothing can be whispered any more. `onLeave` shows the ticket's composer. @param {{text?: string, onLeave?: () => void}} props */
export function NoWhisper({ text, onLeave }) {
  return html`<p class="no-composer muted sm">${text && [icon("lock", "s"), text]}
    ${onLeave && html`<button type="button" class="btn small" onClick=${onLeave}>${t("writeInTicket")}</button>`}
  </p>`;
}

/** `onLeave` shows the ticket's composer instead. @param {{watched: import("./watch.js").Watched, onLeave?: () => void}} props */
export function Whisper({ watched: { conversation, reload }, onLeave }) {
  const { conversationId } = conversation;
  const [mode, setMode] = useState(/** @type {Mode} */ ("whisper"));
  const hintId = useId();
  const action = useAction();
  const input = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const key = `${mode}/${conversationId}`;
  const typingTarget = useRef(/** @type {import("../../app/shortcuts.js").TypingTarget | undefined} */ (undefined));
  typingTarget.current = {
    focus: () => input.current?.focus(),
    insert: (text) => input.current && setDraft(key, "note", saved(key, "note") + text),
  };
  useTypingTarget(typingTarget);
  if (hasEnded(conversation) && !saved(key, "note"))
    return html`<${NoWhisper} text=${t("endedReadOnly")} onLeave=${onLeave} />`;

  async function send() {
    const text = saved(key, "note");
    const request = { conversationId, requestId: saved(key, "noteId"), text };
    input.current?.focus();
    if (!text.trim() || !(await action.run(() => connection.call(MODES[mode].method, request)))) return;
    // What the user has typed in the meantime stays.
    if (saved(key, "note").startsWith(text)) setDraft(key, "note", saved(key, "note").slice(text.length));
    reload();
  }
  /** @param {KeyboardEvent} event */
  function sendOnEnter(event) {
    if (!isSendKey(event)) return;
    event.preventDefault();
    void send();
  }
  /** @param {Mode} name */
  function modeButton(name) {
    function choose() {
      setMode(name);
      input.current?.focus();
    }
    return html`<button type="button" aria-pressed=${name === mode} onClick=${choose}>${icon(MODES[name].icon, "xs")}${t(name)}</button>`;
  }
  const isCall = isPhoneThread(conversation.thread) || isPhoneLine(conversation.account);
  const hasChoice = hasRole("ROLE_SUPERVISOR") && !isCall && (isLive(conversation) || mode === "barge");
  return html`<div class="whisper-box is-${mode}">
    <div class="row">
      ${hasChoice && html`<div class="segments">${modeButton("whisper")}${modeButton("barge")}</div>`}
      <p id=${hintId} class="row tight sm medium toned ${mode === "barge" ? "bad" : "warn"}">
        ${icon(mode === "barge" ? "eye" : "lock", "s")}${t(MODES[mode].hint)}
      </p>
    </div>
    <${ErrorBanner} error=${action.error} />
    <div class="row">
      <textarea ref=${input} rows="1" dir="auto" aria-label=${t(mode)} aria-describedby=${hintId} placeholder=${t(`${mode}Placeholder`)}
        value=${saved(key, "note")} onInput=${() => setDraft(key, "note", input.current?.value ?? "")} onKeyDown=${sendOnEnter} />
      <button type="button" class="btn ${mode === "barge" ? "danger" : "primary"}" aria-busy=${action.busy} onClick=${send}>
        ${t(MODES[mode].send)}
      </button>
    </div>
  </div>`;
}
