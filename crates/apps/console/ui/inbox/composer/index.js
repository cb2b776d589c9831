// Where staff write chat replies, mails and internal notes. A reply and a note have their own drafts, so that switching
// never publishes a note.

import { setPresence } from "../../app/changes.js";
import { useSuggestedReply } from "../../assist/drafts.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { errorText } from "../../components/states.js";
import { MessageText } from "../../components/text.js";
import { isImage } from "../../lib/attachments.js";
import { isSendKey, useAction } from "../../lib/hooks.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../lib/preact.js";
import { appendToReply, focusRequest } from "../agent/actions.js";
import { indicate } from "../agent/session.js";
import { isOpen, stageOf } from "../agent/work.js";
import { signature } from "../catalog.js";
import { ReplyLimits } from "../delivery.js";
import { usesTouch } from "../list/pointer.js";
import { MacroMenu } from "../macros.js";
import { t } from "../messages.js";
import { NEW_MAIL } from "../paths.js";
import { draftKey, hasDraft, saved, setDraft, setEnvelope } from "../saved.js";
import { useActions } from "../shortcuts.js";
import { askForSnooze } from "../ticket/dialogs.js";
import { t as tickets } from "../ticket/messages.js";
import { t as phone } from "../voice/messages.js";
import { isPhoneItem } from "../voice/softphone.js";
import { isOnCall } from "../voice/store.js";
import { isOvertaken, useReplyStart } from "./crossing.js";
import { DraftFiles, useDroppedFiles } from "./draft-files.js";
import { MailField } from "./editor.js";
import { EnvelopeFields, currentEnvelope } from "./envelope.js";
import { TextField } from "./field.js";
import { isWrittenMail, textToHtml } from "./mail.js";
import { refusalOf, setRefusal } from "./outbox.js";
import { SendButton, WAYS, mailWay } from "./send-button.js";
import { fileStore, obstacleOf, sendDraft, sendResolution } from "./send.js";
import { useCompletion } from "./suggestions.js";
import { Tools } from "./tools.js";
import { attach } from "./uploads.js";

/** How the customer reads a reply. In a chat, Enter sends. `text` is a ticket without a channel. @typedef {"chat" | "mail" | "text"} Medium */
/** @typedef {import("../saved.js").Mode} Mode */
/** @typedef {import("../ticket/page.js").Item} Item */
/** @typedef {import("./send.js").Draft} Draft */
/** @typedef {import("./send-button.js").Way} Way */
/** @typedef {import("./tools.js").HandleRef} HandleRef */

/** How often the customer is notified that the agent is still typing, and the pause after which that ends. */
const TYPING_MS = 3_000;

/** Returns the functions that report the user's typing: to colleagues, or in a live chat to the customer. @param {Draft} draft */
function useTypingIndicator({ item: { ticket, work }, mode, isMail }) {
  const state = useRef({ sentMs: 0, timer: 0 }).current;
  /** @param {boolean} isTyping */
  function tellCustomer(isTyping) {
    clearTimeout(state.timer);
    if (isTyping) state.timer = setTimeout(() => tellCustomer(false), TYPING_MS);
    if (!work || (isTyping ? Date.now() - state.sentMs < TYPING_MS : state.sentMs === 0)) return;
    state.sentMs = isTyping ? Date.now() : 0;
    indicate(work.id, isTyping);
  }
  /** @param {boolean} isTyping */
  function report(isTyping) {
    // Colleagues cannot reply in the user's live chat, so they need no warning.
    const isOwnChat = isOpen(work) && !work?.summary.asynchronous;
    if (ticket) setPresence(ticket.ticketId, isTyping && !isOwnChat);
    tellCustomer(isTyping && mode === "reply" && !isMail && isOpen(work));
  }
  function reportSent() {
    // The reply itself ends the customer's indicator.
    if (mode === "reply") state.sentMs = 0;
    report(false);
  }
  return { report, reportSent };
}

/** Returns the values for the variables of canned replies. @param {Item} item */
function variablesOf({ ticket, work }) {
  const { customerName = "", ticketId = "" } = ticket ?? {};
  // Customers know their request by the ticket's number.
  if (work) return { ...work.summary, conversationId: ticketId || work.id };
  return { customerDisplayName: customerName, conversationId: ticketId, attributes: [] };
}

/** Tracks whether a reply or a note is written, and moves the focus into the text on request. @param {Item} item @param {boolean} canReply @param {HandleRef} handle */
function useMode({ id, ticket, page }, canReply, handle) {
  const startsAsNote = ticket?.problem || (hasDraft(id, "note") && !hasDraft(id, "reply"));
  const [wanted, setWanted] = useState(/** @type {Mode} */ (refusalOf(id)?.mode ?? (startsAsNote ? "note" : "reply")));
  const [focusCount, setFocusCount] = useState(0);
  /** @param {Mode} next */
  function switchTo(next) {
    setWanted(next);
    setFocusCount((count) => count + 1);
  }
  /** Changing the kind of mail returns to its proposed recipients. @param {"reply" | "replyAll" | "forward"} kind @param {number} [sequence] */
  function write(kind, sequence = page?.entries.findLast(isWrittenMail)?.sequence) {
    const before = currentEnvelope({ id, page });
    const forwarded = kind === "forward" ? sequence : 0;
    if (kind !== before.kind || forwarded !== before.sequence) setEnvelope(id, { kind, sequence: forwarded });
    switchTo("reply");
  }
  useLayoutEffect(() => void (focusCount > 0 && handle.current?.focus()), [focusCount]);
  useLayoutEffect(() => {
    const request = focusRequest.value;
    if (!request || (draftKey(request.id) !== draftKey(id) && request.id !== ticket?.ticketId)) return;
    focusRequest.value = undefined;
    if (request.mode === "forward") write("forward", request.sequence);
    else switchTo(request.mode ?? wanted);
  }, [focusRequest.value]);
  return { mode: canReply ? wanted : /** @type {Mode} */ ("note"), switchTo, write };
}

/** @param {{item: Item, medium: Medium, canReply: boolean, modes: ReturnType<typeof useMode>}} props */
function Modes({ item, medium, canReply, modes: { mode, switchTo, write } }) {
  const envelope = canReply && medium === "mail" ? currentEnvelope(item) : undefined;
  const mayForward = !!envelope && !!item.page?.entries.some(isWrittenMail);
  const reply = () =>
    envelope?.kind === "forward" ? write(envelope.hasCopies ? "replyAll" : "reply") : switchTo("reply");
  useActions([
    canReply && { label: t("keyReply"), key: "r", onSelect: reply },
    mayForward && { label: t("forward"), key: "f", onSelect: () => write("forward") },
    { label: t("keyNote"), key: "n", onSelect: () => switchTo("note") },
  ]);
  /** @param {boolean} isPressed @param {import("../../components/icon.js").IconName} name @param {string} label @param {() => void} onClick */
  const button = (isPressed, name, label, onClick) =>
    html`<button key=${name} type="button" aria-pressed=${isPressed} onClick=${onClick}>${icon(name, "s")}${label}</button>`;
  /** @param {"reply" | "replyAll" | "forward"} kind @param {import("../../components/icon.js").IconName} name */
  const mailButton = (kind, name) =>
    button(mode === "reply" && envelope?.kind === kind, name, t(kind), () => write(kind));
  return html`<div class="segments">
    ${canReply && !envelope && button(mode === "reply", "reply", replyName(item), reply)}
    ${envelope && mailButton("reply", "reply")}
    ${envelope && (envelope.hasCopies || envelope.kind === "replyAll") && mailButton("replyAll", "reply-all")}
    ${mayForward && mailButton("forward", "forward")}
    ${button(mode === "note", "lock", noteName(item), () => switchTo("note"))}
  </div>`;
}

/** @param {Item} item */
const replyName = ({ id, ticket }) =>
  ticket?.problem ? tickets("resolution") : t(id === NEW_MAIL ? "message" : "reply");

/** @param {Item} item */
const noteName = (item) => (isPhoneItem(item) ? phone("notes") : t("note"));

/** Returns what the send button does, and what its menu offers. @param {Draft} draft @returns {{main: Way, ways: Way[]}} */
function waysOf({ item, mode, isMail }) {
  if (mode === "note" || item.id === NEW_MAIL) return { main: "send", ways: [] };
  if (item.ticket?.problem) return { main: "sendAndResolve", ways: [] };
  const isAnswer = isMail && currentEnvelope(item).kind !== "forward";
  return {
    main: isAnswer && mailWay.value in WAYS ? mailWay.value : "send",
    ways: item.ticket ? ["sendAndResolve", "sendAndWait", "sendAndSnooze", "send"] : ["sendAndResolve", "send"],
  };
}

/** @param {Draft} draft @param {HandleRef} handle @param {() => void} onSent */
function useSending(draft, handle, onSent) {
  const { item, mode, isMail } = draft;
  const action = useAction();
  useReplyStart(item);
  const refuse = (/** @type {string} */ text) => setRefusal(item.id, { mode, text });
  /** @param {Way} way */
  function send(way) {
    // This also takes over an address that is still being typed.
    handle.current?.focus();
    const isForward = isMail && currentEnvelope(item).kind === "forward";
    const obstacle = obstacleOf(draft);
    if (obstacle) return refuse(obstacle);
    if (!hasDraft(item.id, mode) && !isForward) return;
    const variable = mode === "reply" && handle.current?.selectVariable();
    if (variable) return refuse(t("fillVariable", { variable }));
    const { ticket } = item;
    if (ticket?.problem && mode === "reply")
      return void action.run(() => sendResolution(draft, ticket).catch((error) => refuse(errorText(error))));
    if (mode === "reply" && !isForward && !refusalOf(item.id)?.isCollision && isOvertaken(item))
      return setRefusal(item.id, { mode, text: t("notSent", { reason: common("errorAnswered") }), isCollision: true });
    const { status } = WAYS[way];
    onSent();
    if (way === "sendAndSnooze")
      return askForSnooze(async (snoozedUntilWallMs) => sendDraft(draft, { status, snoozedUntilWallMs }));
    if (isMail && !isForward && item.id !== NEW_MAIL) mailWay.value = way;
    sendDraft(draft, { status });
  }
  return { ...waysOf(draft), send, isBusy: action.busy };
}

/** Accepts chosen, pasted and dropped files. In a mail, a pasted image goes into the text. @param {Draft} draft @param {HandleRef} handle */
function useFiles(draft, handle) {
  const { item, mode, isMail } = draft;
  const isShown = useRef(true);
  useEffect(
    () => () => {
      isShown.current = false;
    },
    [],
  );
  /** @type {import("./uploads.js").Inline} */
  function inline(stored, content) {
    const show = isShown.current && isImage(stored) && handle.current?.showImage;
    if (show) show(stored, content);
    return !!show;
  }
  /** @param {File[]} files */
  function add(files, isInline = false) {
    const store = item.ticket?.problem ? t("noFilesInProblems") : fileStore(draft);
    if (typeof store === "string") setRefusal(item.id, { mode, text: store });
    else attach(item.id, mode, files, store, isInline ? inline : undefined);
    handle.current?.focus();
  }
  /** @param {ClipboardEvent} event */
  function onPaste(event) {
    const data = event.clipboardData;
    // Office programs copy text together with a picture of it.
    if (!data?.files.length || (data.types.includes("text/html") && data.getData("text/plain"))) return;
    event.preventDefault();
    event.stopPropagation();
    add([...data.files], isMail);
  }
  return { add, onPaste, isDragging: useDroppedFiles(add) };
}

/** @param {Draft} draft @param {Medium} medium */
function placeholderOf({ item, mode, isMail }, medium) {
  const { ticket, work } = item;
  if (mode === "note") return t("notePlaceholder");
  if (ticket?.problem) return tickets("resolutionHint");
  if (isMail && currentEnvelope(item).kind === "forward") return t("message");
  if (medium !== "chat") return tickets("replyPlaceholder");
  if (work && stageOf(work) === "onHold" && !isOnCall()) return t("resumeFirst");
  return usesTouch() ? tickets("replyPlaceholder") : t("replyPlaceholder");
}

/** @param {{item: Item, medium: Medium, canReply: boolean, delivery?: channels.GetDeliveryResponse, isConsulting?: boolean}} props */
export function Composer({ item, medium, canReply, delivery, isConsulting }) {
  const { id, work } = item;
  const handle = useRef(/** @type {import("./field.js").Handle | undefined} */ (undefined));
  const [isLarge, setLarge] = useState(false);
  const modes = useMode(item, canReply, handle);
  const { mode } = modes;
  const isNote = mode === "note";
  const isMail = medium === "mail" && !isNote;
  const draft = { item, mode, isMail, isConsulting };
  const completion = useCompletion(variablesOf(item), isNote, handle);
  const typing = useTypingIndicator(draft);
  const files = useFiles(draft, handle);
  const sending = useSending(draft, handle, () => {
    completion.show();
    typing.reportSent();
  });
  const assisted = work ? (isOpen(work) && canReply ? work.id : "") : canReply ? (item.ticket?.ticketId ?? "") : "";
  const suggested = useSuggestedReply(assisted, saved(id, "reply"), (text) => appendToReply(id, text));
  const text = saved(id, mode);
  const refusal = refusalOf(id);

  /** @type {import("./field.js").FieldProps["onChange"]} */
  function onChange(typed, markup, trigger) {
    setDraft(id, mode, typed, markup);
    completion.show(trigger);
    typing.report(typed !== "");
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (event.isComposing || event.keyCode === 229) return;
    const hasModifier = (event.ctrlKey || event.metaKey) && !event.altKey;
    const style = hasModifier && !event.shiftKey && /** @type {const} */ ({ b: "bold", i: "italic" })[event.key];
    if (completion.takeKey(event)) return event.preventDefault();
    if (event.key === "Escape")
      /** @type {HTMLElement | null} */ (
        document.querySelector(".inbox .thread [role=log], .inbox .new-mail .bar button")
      )?.focus();
    else if (isSendKey(event) && (hasModifier || (medium === "chat" && !usesTouch()))) sending.send(sending.main);
    else if (style) handle.current?.toggle(style);
    else return;
    event.preventDefault();
  }
  /** A sign counts only at the start of a word. @param {string} sign */
  const insertSign = (sign) => handle.current?.insert(text.trim() && !/\s$/.test(text) ? ` ${sign}` : sign);
  const closeList = () => completion.show();

  return html`<div class="composer ${mode} ${isPhoneItem(item) ? "is-call" : ""} ${isMail ? "is-mail" : ""} ${isLarge && isMail ? "is-large" : ""}">
    ${completion.list}
    ${
      id !== NEW_MAIL &&
      html`<div class="row top">
        <div class="row grow modes">
          <${Modes} item=${item} medium=${medium} canReply=${canReply} modes=${modes} />
          ${isNote ? html`<span class="clip xs toned warn medium">${t("noteHint")}</span>` : html`<${ReplyLimits} delivery=${delivery} />`}
        </div>
        ${
          isMail &&
          html`<button type="button" class="btn small square ghost" aria-label=${t("enlarge")} title=${t("enlarge")} aria-pressed=${isLarge}
            onClick=${() => setLarge(!isLarge)}>${icon(isLarge ? "minimize" : "maximize")}</button>`
        }
      </div>`
    }
    ${isMail && html`<${EnvelopeFields} item=${item} />`}
    ${refusal && html`<div class="banner bad" role="alert">${icon("circle-alert")}<p class="grow wrap">${refusal.text}</p></div>`}
    <div class="writing" onKeyDownCapture=${onKeyDown} onPasteCapture=${files.onPaste} onClick=${closeList} onFocusOut=${closeList}>
      <${isMail ? MailField : TextField} handle=${handle} value=${isMail ? saved(id, "html") || textToHtml(text) : text}
        placeholder=${placeholderOf(draft, medium)} aria=${{ "aria-label": isNote ? noteName(item) : replyName(item), ...completion.aria }} onChange=${onChange} />
      ${isMail && signature.value && html`<p class="signature muted sm"><${MessageText} text=${signature.value} isVerbatim /></p>`}
    </div>
    ${!isNote && suggested.notice}
    <${DraftFiles} id=${id} mode=${mode} onRemoved=${() => handle.current?.focus()} />
    ${files.isDragging && html`<p class="drop-hint">${icon("paperclip")}${t("dropFiles")}</p>`}
    <div class="row tools">
      <${Tools} handle=${handle} isMail=${isMail} isNote=${isNote} onSign=${insertSign} onFiles=${item.ticket?.problem ? undefined : files.add} />
      ${item.ticket && html`<${MacroMenu} item=${item} ticket=${item.ticket} />`}
      ${!isNote && suggested.button}
      <${SendButton} main=${sending.main} ways=${sending.ways} label=${isNote ? t("addNote") : undefined} sendsOnEnter=${medium === "chat"}
        isBusy=${sending.isBusy} onSend=${sending.send} />
    </div>
  </div>`;
}
