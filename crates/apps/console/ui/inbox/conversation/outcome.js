// What follows the end of a conversation: the customer's survey, and the notes that staff add later.

import { hasRole } from "../../app/session.js";
import { Field } from "../../components/forms/field.js";
import { ErrorBanner } from "../../components/states.js";
import { MessageText, plain } from "../../components/text/text.js";
import { connection, newId } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { html, useState } from "../../lib/preact.js";
import { AnswerDetails } from "../../surveys/answers.js";
import { t } from "./messages.js";
import { Section } from "./section.js";
import { Score, isLive } from "./summary.js";

/** Supervisors see the whole survey. Agents see the rating that is stored with the conversation. @param {{conversation: api.ConversationSummary}} props */
export function Rating({ conversation }) {
  const { conversationId: surveyId, score, ratingComment: comment, language } = conversation;
  const hasSurvey = hasRole("ROLE_SUPERVISOR") && !isLive(conversation);
  const load = async (/** @type {AbortSignal} */ signal) =>
    hasSurvey
      ? (await connection.call("SurveyService/ListSurveys", { filter: { surveyId } }, { signal })).surveys[0]
      : undefined;
  const survey =
    useQuery(load, [surveyId, hasSurvey, score]).data ?? (score > 0 && { answers: { score, comment }, language });
  return (
    survey &&
    html`<${Section} title=${t("rating")} aside=${html`<${Score} score=${survey.answers?.score ?? 0} />`}>
      <${AnswerDetails} survey=${survey} />
    <//>`
  );
}

/** @param {{conversationId: string, notes: desk.LateNote[], mayAdd: boolean, onChange: () => void}} props */
export function LateNotes({ conversationId, notes, mayAdd, onChange }) {
  const action = useAction();
  const [draft, setDraft] = useState({ text: "", requestId: "" });
  /** @param {SubmitEvent} event */
  async function add(event) {
    event.preventDefault();
    if (!(await action.run(() => connection.call("DeskService/AddLateNote", { conversationId, ...draft })))) return;
    setDraft((latest) => (latest === draft ? { text: "", requestId: "" } : latest));
    onChange();
  }
  if (!mayAdd && notes.length === 0) return null;
  return html`<${Section} title=${t("lateNotes")}>
    ${
      notes.length > 0 &&
      html`<ul class="lines">${notes.map(
        ({ authorDisplayName, text, wallMs }) => html`<li>
          <p class="row sm"><b class="clip">${plain(authorDisplayName)}</b><time class="end muted">${dateTime(wallMs)}</time></p>
          <p class="soft"><${MessageText} text=${text} /></p>
        </li>`,
      )}</ul>`
    }
    ${
      mayAdd &&
      html`<form class="field" onSubmit=${add}>
        <${Field} as="textarea" label=${t("lateNote")} rows="2" maxlength="1300" dir="auto" required value=${draft.text}
          onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => setDraft({ text: event.currentTarget.value, requestId: newId() })} />
        <${ErrorBanner} error=${action.error} />
        <button class="btn small end" aria-busy=${action.busy}>${t("saveLateNote")}</button>
      </form>`
    }
  <//>`;
}
