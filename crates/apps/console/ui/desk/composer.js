// Where the agent writes replies and internal notes.

import { useSuggestedReply } from "../assist/drafts.js";
import { icon } from "../components/icon.js";
import { isSendKey } from "../lib/hooks.js";
import { html, useId, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { appendToReply, focusRequest } from "./actions.js";
import { VARIABLE, triggerAt } from "./completion.js";
import { ReplyLimits } from "./delivery.js";
import { AttachButton, DraftFiles, useDroppedFiles } from "./draft-files.js";
import { t } from "./messages.js";
import { enqueue, refusals, setRefusal } from "./outbox.js";
import { draftFiles, saved, setDraft, setDraftFiles } from "./saved.js";
import { indicate } from "./session.js";
import { useShortcuts } from "./shortcuts.js";
import { Suggestions, useSuggestions } from "./suggestions.js";
import { attach, dismissProblems, problemsOf, uploadsOf } from "./uploads.js";
import { stageOf } from "./work.js";

/** @typedef {import("./outbox.js").Mode} Mode */

/** How often the customer is notified that the agent is still typing, and the pause after which that ends. */
const TYPING_MS = 3_000;

/** Returns a function that reports whether the agent is typing a reply. @param {string} id */
function useTypingIndicator(id) {
  const state = useRef({ sentMs: 0, timer: 0 }).current;
  /** @param {boolean} isTyping */
  function report(isTyping) {
    clearTimeout(state.timer);
    if (isTyping) state.timer = setTimeout(() => report(false), TYPING_MS);
    if (isTyping ? Date.now() - state.sentMs < TYPING_MS : state.sentMs === 0) return;
    state.sentMs = isTyping ? Date.now() : 0;
    indicate(id, isTyping);
  }
  return report;
}

/** @param {{work: import("./work.js").Work, delivery?: channels.GetDeliveryResponse}} props */
export function Composer({ work, delivery }) {
  const { id } = work;
  const refusal = refusals.value[id];
  const [mode, setMode] = useState(
    /** @type {Mode} */ (refusal?.mode ?? (saved(id, "note") && !saved(id, "reply") ? "note" : "reply")),
  );
  const [trigger, setTrigger] = useState(/** @type {import("./completion.js").Trigger | undefined} */ (undefined));
  const [highlighted, setHighlighted] = useState(0);
  const field = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const [listId, reportTyping, suggestions] = [useId(), useTypingIndicator(id), useSuggestions(trigger, work.summary)];
  const [text, isNote] = [saved(id, mode), mode === "note"];
  const suggested = useSuggestedReply(id, saved(id, "reply"), (added) => appendToReply(id, added));
  const active = Math.min(highlighted, (suggestions?.length ?? 0) - 1);

  /** A file that is added to a note must not reach the customer with the next reply. @param {File[]} files */
  const addFiles = (files) => (isNote ? setRefusal(id, { mode, text: t("noFilesInNotes") }) : attach(id, files));
  const isDragging = useDroppedFiles(addFiles);

  /** @param {ClipboardEvent} event */
  function onPaste(event) {
    const data = event.clipboardData;
    // Office programs copy text together with a picture of it.
    if (!data?.files.length || (data.types.includes("text/html") && data.getData("text/plain"))) return;
    event.preventDefault();
    addFiles([...data.files]);
  }
  /** @param {Mode} next */
  function switchTo(next) {
    setMode(next);
    setTrigger(undefined);
    field.current?.focus();
  }
  useShortcuts({ r: () => switchTo("reply"), n: () => switchTo("note") });
  useLayoutEffect(() => {
    if (focusRequest.value?.id !== id) return;
    setMode(focusRequest.value.mode ?? mode);
    focusRequest.value = undefined;
    field.current?.focus();
  }, [focusRequest.value]);

  function onInput() {
    const { value, selectionStart } = /** @type {HTMLTextAreaElement} */ (field.current);
    const found = triggerAt(value, selectionStart);
    setDraft(id, mode, value);
    setTrigger(found?.sign === "@" && !isNote ? undefined : found);
    setHighlighted(0);
    reportTyping(!isNote && value !== "");
  }
  /** Replaces a range of the draft, or the selection. @param {string} inserted @param {{start: number, end: number}} [range] */
  function insert(inserted, range) {
    const element = /** @type {HTMLTextAreaElement} */ (field.current);
    element.focus();
    element.setRangeText(inserted, range?.start ?? element.selectionStart, range?.end ?? element.selectionEnd, "end");
    onInput();
  }
  /** Selects the first variable that has no value, so that typing replaces it. */
  function selectVariable() {
    const [match] = field.current?.value.matchAll(VARIABLE) ?? [];
    if (match) field.current?.setSelectionRange(match.index, match.index + match[0].length);
    return match?.[0];
  }
  /** @param {import("./suggestions.js").Suggestion} suggestion */
  function choose(suggestion) {
    insert(suggestion.text, trigger);
    setTrigger(undefined);
    selectVariable();
  }
  function send() {
    const [draft, files] = [saved(id, mode).trim(), isNote ? [] : draftFiles(id)];
    field.current?.focus();
    if (!isNote && uploadsOf(id).length > 0) return setRefusal(id, { mode, text: t("stillUploading") });
    if (!draft && files.length === 0) return;
    const variable = !isNote && selectVariable();
    if (variable) return setRefusal(id, { mode, text: t("fillVariable", { variable }) });
    setRefusal(id);
    enqueue(work, mode, draft, saved(id, `${mode}Id`) || undefined, files);
    setDraft(id, mode, "");
    if (files.length > 0) setDraftFiles(id, []);
    if (!isNote) dismissProblems(problemsOf(id));
    setTrigger(undefined);
    reportTyping(false);
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (event.isComposing || event.keyCode === 229) return;
    const [chosen, count] = [suggestions?.[active], suggestions?.length ?? 0];
    const step = { ArrowDown: 1, ArrowUp: count - 1 }[event.key];
    if (chosen && step !== undefined) setHighlighted((active + step) % count);
    else if (chosen && (isSendKey(event) || (event.key === "Tab" && !event.shiftKey))) choose(chosen);
    else if (event.key === "Escape" && trigger) setTrigger(undefined);
    else if (event.key === "Escape")
      /** @type {HTMLElement | null} */ (document.querySelector(".desk [role=log]"))?.focus();
    else if (isSendKey(event)) void (suggestions && send());
    else return void (/^(Arrow|Home|End)/.test(event.key) && setTrigger(undefined));
    event.preventDefault();
  }
  /** @param {string} sign @param {string} label */
  const signButton = (sign, label) => html`<button type="button" class="btn small ghost"
    onClick=${() => insert(/\S$/.test(text.slice(0, field.current?.selectionStart)) ? ` ${sign}` : sign)}>
    <kbd aria-hidden="true">${sign}</kbd><span class="label">${label}</span>
  </button>`;

  const placeholder = isNote ? "notePlaceholder" : stageOf(work) === "onHold" ? "resumeFirst" : "replyPlaceholder";
  return html`<div class="composer ${mode}">
    ${
      trigger &&
      html`<${Suggestions} id=${listId} label=${t(trigger.sign === "/" ? "cannedReplies" : "colleagues")}
        suggestions=${suggestions} active=${active} onChoose=${choose} />`
    }
    <div class="row">
      <div class="segments">
        <button type="button" aria-pressed=${!isNote} onClick=${() => switchTo("reply")}>${t("reply")}</button>
        <button type="button" aria-pressed=${isNote} onClick=${() => switchTo("note")}>${icon("lock", "xs")}${t("note")}</button>
      </div>
      ${isNote && html`<span class="clip xs toned warn medium">${t("noteHint")}</span>`}
      ${!isNote && html`<${ReplyLimits} delivery=${delivery} />`}
    </div>
    ${refusal && html`<div class="banner bad" role="alert">${icon("circle-alert")}<p class="grow wrap">${refusal.text}</p></div>`}
    <textarea ref=${field} class="composer-text" dir="auto" value=${text} aria-label=${t(mode)} placeholder=${t(placeholder)} aria-autocomplete="list"
      aria-controls=${active >= 0 ? listId : undefined} aria-activedescendant=${active >= 0 ? `${listId}-${active}` : undefined}
      onInput=${onInput} onKeyDown=${onKeyDown} onPaste=${onPaste} onClick=${() => setTrigger(undefined)}
      onBlur=${() => setTrigger(undefined)} />
    ${!isNote && suggested.notice}
    ${!isNote && html`<${DraftFiles} id=${id} onRemoved=${() => field.current?.focus()} />`}
    ${!isNote && isDragging && html`<p class="drop-hint">${icon("paperclip")}${t("dropFiles")}</p>`}
    <div class="row tight">
      ${
        !isNote &&
        html`<${AttachButton} onFiles=${(/** @type {File[]} */ files) => {
          addFiles(files);
          field.current?.focus();
        }} />`
      }
      ${signButton("/", t("cannedReplies"))}${isNote && signButton("@", t("mentionColleague"))}
      ${!isNote && suggested.button}
      <button type="button" class="btn primary end" onClick=${send}>${t(isNote ? "addNote" : "send")}${icon("send-horizontal")}</button>
    </div>
  </div>`;
}
