// Ending a chat, and what follows it: the rating, and a new chat.

import { Field } from "../../components/field.js";
import { connection } from "../../lib/connection.js";
import { useAction } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { Problem, authorName, catchFocus, icon } from "../parts.js";
import { t } from "./messages.js";
import { extraIcon, focus } from "./parts.js";

/** @typedef {import("../conversation.js").Conversation} Conversation */

const SCORES = /** @type {const} */ ([["angry", "bad"], ["frown", "poor"], ["meh", "okay"], ["smile", "good"], ["laugh", "great"]]);
/** How long the server normally accepts a rating. */
const RATING_WINDOW_MS = 10 * 60_000;

/** @param {{conversation: Conversation, onCancel: () => void}} props */
export function ConfirmEnd({ conversation, onCancel }) {
  const action = useAction();
  /** @param {KeyboardEvent} event */
  function cancelOnEscape(event) {
    if (event.key !== "Escape") return;
    event.stopPropagation();
    onCancel();
  }
  return html`<div class="box lift stack" role="group" aria-labelledby="confirm-end" onKeyDown=${cancelOnEscape}>
    <h2 id="confirm-end">${t(conversation.isWaiting.value ? "confirmLeave" : "confirmEnd")}</h2>
    ${action.error && html`<${Problem} text=${t("actionFailed")} />`}
    <div class="row">
      <button type="button" class="btn big grow" ref=${focus} onClick=${onCancel}>${t("keepChatting")}</button>
      <button type="button" class="btn big grow danger" aria-busy=${action.busy} onClick=${() => action.run(() => conversation.end())}>
        ${t("endNow")}
      </button>
    </div>
  </div>`;
}

/** @param {{conversation: Conversation}} props */
function Survey({ conversation }) {
  const action = useAction();
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const values = new FormData(event.currentTarget);
    void action.run(() => conversation.rate(Number(values.get("score")), String(values.get("comment")).trim()));
  }
  // The form takes the focus, so that the keys of a customer who was still typing choose nothing.
  return html`<form class="box lift stack survey" tabindex="-1" ref=${catchFocus} aria-labelledby="survey" onSubmit=${submit}>
    <h2 id="survey" class="wrap">${t("howWasIt", { name: authorName(conversation.agent.value) })}</h2>
    <div class="scale" role="radiogroup" aria-labelledby="survey">
      ${SCORES.map(([face, label], at) => html`<label><input type="radio" name="score" value=${at + 1} required />${extraIcon(face)}${t(label)}</label>`)}
    </div>
    <${Field} label=${t("comment")} name="comment" maxlength="1000" dir="auto" autocomplete="off" />
    ${action.error && html`<${Problem} text=${t(action.error.reason === "CONVERSATION_CLOSED" ? "ratingTooLate" : "actionFailed")} />`}
    <div class="row">
      <button class="btn big grow primary" aria-busy=${action.busy}>${t("sendRating")}</button>
      <button type="button" class="btn big ghost" onClick=${() => conversation.update({ survey: "skipped" })}>${t("skip")}</button>
    </div>
  </form>`;
}

/** @param {{conversation: Conversation, onRestart?: () => void}} props */
export function Ended({ conversation, onRestart }) {
  const { score = 0, endedWallMs = 0 } = conversation.summary.value ?? {};
  const survey = score > 0 ? "sent" : conversation.shared.value.survey;
  const isRecent = !Number(endedWallMs) || connection.now() - Number(endedWallMs) < RATING_WINDOW_MS;
  if (conversation.items.value.length < Number(conversation.summary.value?.lastSequence)) return null;
  if (!survey && isRecent && conversation.agent.value) return html`<${Survey} conversation=${conversation} />`;
  return html`<div class="stack after" tabindex="-1" ref=${catchFocus}>
    ${survey === "sent" && html`<p class="banner ok" role="status">${icon("circle-check")}${t("thanks")}</p>`}
    ${onRestart && html`<button type="button" class="btn big primary" onClick=${onRestart}>${icon("message-square")}${t("newChat")}</button>`}
  </div>`;
}
