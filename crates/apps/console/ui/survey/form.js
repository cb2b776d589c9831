// The survey as a customer answers it, in the widget and on the page of a link: first the overall score, then the details.

import { Field } from "../components/forms/field.js";
import { newId } from "../lib/api/connection.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { html, useEffect, useId, useState } from "../lib/preact.js";
import { extraIcon } from "../widget/extras/parts.js";
import { Problem, catchFocus, icon } from "../widget/parts.js";
import { t } from "./messages.js";

export { t };

/** @typedef {{survey?: surveys.CustomerSurvey}} Response */
/** @typedef {(typeof DETAILS)[number] | "score"} Question */

const SCORES = /** @type {const} */ ([
  ["angry", "bad"],
  ["frown", "poor"],
  ["meh", "okay"],
  ["smile", "good"],
  ["laugh", "great"],
]);
const DETAILS = /** @type {const} */ (["speed", "resolution", "attitude"]);
const RETRY_MS = 3_000;
/** How long a survey can take to open. Many tickets never have one. */
const PATIENCE_MS = 15_000;

/** @param {{name: Question, labelId: string}} props */
function Scale({ name, labelId }) {
  const isOverall = name === "score";
  return html`<div class="scale" role="radiogroup" aria-labelledby=${labelId}>
    ${SCORES.map(
      ([face, label], at) => html`<label>
        <input type="radio" name=${name} value=${at + 1} required=${isOverall} />${isOverall && extraIcon(face)}${t(label)}
      </label>`,
    )}
  </div>`;
}

/**
 * One step of the survey.
 * @param {{title: string, questions: Question[], asksComment: boolean, onSkip?: () => void,
 *   send: (answers: Partial<surveys.SurveyAnswers>) => Promise<void>}} props
 */
function Step({ title, questions, asksComment, onSkip, send }) {
  const [id, action] = [useId(), useAction()];
  const [isEmpty, setEmpty] = useState(false);
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const values = new FormData(event.currentTarget);
    const scores = questions.filter((name) => values.has(name)).map((name) => [name, Number(values.get(name))]);
    const comment = String(values.get("comment") ?? "").trim();
    setEmpty(scores.length === 0 && !comment);
    if (scores.length > 0 || comment) void action.run(() => send({ ...Object.fromEntries(scores), comment }));
  }
  // The form takes the focus, so that the keys of a customer who was still typing choose nothing.
  return html`<form class="box lift stack" tabindex="-1" ref=${catchFocus} aria-labelledby=${id} onSubmit=${submit}>
    <h2 id=${id} class="wrap">${title}</h2>
    ${questions.map((name) =>
      name === "score"
        ? html`<${Scale} name=${name} labelId=${id} />`
        : html`<div key=${name} class="field"><p id=${id + name}>${t(name)}</p><${Scale} name=${name} labelId=${id + name} /></div>`,
    )}
    ${asksComment && html`<${Field} label=${t("comment")} name="comment" maxlength="1000" dir="auto" autocomplete="off" />`}
    ${(isEmpty || action.error) && html`<${Problem} text=${t(isEmpty ? "empty" : action.error?.reason === "NOT_ALLOWED" ? "tooLate" : "failed")} />`}
    <div class="row">
      <button class="btn big grow primary" aria-busy=${action.busy}>${t(questions[0] === "score" ? "sendRating" : "sendDetails")}</button>
      ${onSkip && html`<button type="button" class="btn big ghost" onClick=${onSkip}>${t("skip")}</button>`}
    </div>
  </form>`;
}

/**
 * Shows the next step of a survey, and loads it again when `version` changes. Without a survey, it shows only the
 * result of `fallback`. With `isPatient`, it keeps asking for a while.
 * @param {{title: string, version?: unknown, isPatient?: boolean, onSkip?: () => void, load: (signal: AbortSignal) => Promise<Response>,
 *   answer: (request: {requestId: string, answers: Partial<surveys.SurveyAnswers>}) => Promise<Response>,
 *   fallback?: (query: import("../lib/hooks.js").Query<unknown>) => import("../lib/preact.js").Children}} props
 */
export function Survey({ title, version, isPatient, onSkip, load, answer, fallback }) {
  const [survey, setSurvey] = useState(/** @type {surveys.CustomerSurvey | undefined} */ (undefined));
  const [wantsDetails, setWantsDetails] = useState(false);
  const refresh = (/** @type {AbortSignal} */ signal) =>
    load(signal).then((found) => signal.aborted || setSurvey(found.survey));
  const [isLate, setLate] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setLate(true), PATIENCE_MS);
    return () => clearTimeout(timer);
  }, []);
  const query = useQuery(refresh, [version], isPatient && !survey && !isLate ? RETRY_MS : 0);
  if (!survey?.answers) return fallback?.(query) ?? null;
  const { answers: given, open, followUp } = survey;
  /** @param {Partial<surveys.SurveyAnswers>} answers */
  async function send(answers) {
    const stored = await answer({ requestId: newId(), answers }).catch((error) => {
      // Another tab has answered first, or the survey has closed.
      if (error.reason === "NOT_ALLOWED") query.reload();
      throw error;
    });
    setSurvey(stored.survey);
    setWantsDetails(!!answers.score);
  }
  if (!given.score)
    return (
      open &&
      html`<${Step} title=${title} questions=${["score"]} asksComment=${!given.comment} onSkip=${onSkip} send=${send} />`
    );
  const missing = DETAILS.filter((name) => !given[name]);
  const hasMore = open && (missing.length > 0 || !given.comment);
  return html`<div key=${wantsDetails} class="stack" tabindex="-1" ref=${catchFocus}>
    <p class="banner ok" role="status">${icon("circle-check")}<span>${t("thanks")} ${followUp && t("followUp")}</span></p>
    ${
      hasMore &&
      (wantsDetails
        ? html`<${Step} title=${t("more")} questions=${missing} asksComment=${!given.comment} send=${send} />`
        : html`<button type="button" class="btn big" onClick=${() => setWantsDetails(true)}>${t("more")}</button>`)
    }
  </div>`;
}
