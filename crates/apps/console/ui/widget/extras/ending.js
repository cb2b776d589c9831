// Ending a chat, and what follows it: the survey, and a new chat.

import { useAction } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { Problem, authorName, catchFocus, icon } from "../parts.js";
import { t } from "./messages.js";
import { focus } from "./parts.js";
import { Survey } from "./survey.js";

/** @typedef {import("../conversation.js").Conversation} Conversation */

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

/** @param {{conversation: Conversation, onRestart?: () => void}} props */
export function Ended({ conversation, onRestart }) {
  const [items, { id, answeredMs, isSurveySkipped }] = [conversation.items.value, conversation.shared.value];
  if (Number(items.at(-1)?.sequence ?? 0) < Number(conversation.summary.value?.lastSequence)) return null;
  const bot = items.find((item) => item.message?.author?.kind === "KIND_BOT")?.message?.author;
  const helper = !isSurveySkipped && (conversation.agent.value ?? bot);
  return html`<div class="stack after" tabindex="-1" ref=${helper ? undefined : catchFocus}>
    ${
      helper &&
      html`<${Survey} surveyId=${id} name=${authorName(helper)} version=${answeredMs} onSkip=${() => conversation.update({ isSurveySkipped: true })}
        onAnswered=${() => id === conversation.id.peek() && conversation.update({ answeredMs: Date.now() })} />`
    }
    ${onRestart && html`<button type="button" class="btn big ${helper ? "" : "primary"}" onClick=${onRestart}>${icon("message-square")}${t("newChat")}</button>`}
  </div>`;
}
