// The survey after a chat or a ticket. Its form loads once an agent has joined, or when it is needed.

import { connection } from "../../lib/api/connection.js";
import { effect, html, signal } from "../../lib/preact.js";
import { session as current } from "../session.js";

const form = signal(/** @type {typeof import("../../survey/form.js") | undefined} */ (undefined));
const loadForm = () =>
  void import("../../survey/form.js").then(
    (module) => (form.value = module),
    () => {},
  );
effect(() => void (current.value?.conversation.agent.value && loadForm()));

/**
 * A chat's survey has the `name` of who answered it.
 * @param {{surveyId: string, name?: string, version?: unknown, onAnswered?: () => void, onSkip?: () => void}} props
 */
export function Survey({ surveyId, name, version, onAnswered, onSkip }) {
  if (!form.value) return loadForm();
  const { Survey: Form, t } = form.value;
  /** @param {{requestId: string, answers: Partial<surveys.SurveyAnswers>}} request */
  const answer = (request) =>
    connection.call("SurveyService/AnswerSurvey", { ...request, surveyId }).finally(onAnswered);
  return html`<${Form} key=${surveyId} title=${name ? t("howWasChat", { name }) : t("howWasTicket")} version=${version} isPatient=${!name} onSkip=${onSkip}
    load=${(/** @type {AbortSignal} */ signal) => connection.call("SurveyService/GetSurvey", { surveyId }, { signal })} answer=${answer} />`;
}

/** The survey about a resolved ticket, or nothing if it has none. @param {{ticketId: string}} props */
export const TicketSurvey = ({ ticketId }) => html`<${Survey} surveyId=${ticketId} />`;
