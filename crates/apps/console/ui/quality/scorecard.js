// The parts that show scores: badges, the form that a reviewer fills in, and the table of submitted answers.

import { ExportButton } from "../components/export.js";
import { icon } from "../components/icon.js";
import { badge } from "../components/list.js";
import { MessageText, plain } from "../components/text/text.js";
import { UNKNOWN, dateTime, number, percent } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

/** The answers, with their tones. */
const ANSWERS = new Map(
  /** @type {[quality.ReviewAnswer, string][]} */ ([
    ["REVIEW_ANSWER_YES", "ok"],
    ["REVIEW_ANSWER_PARTLY", "warn"],
    ["REVIEW_ANSWER_NO", "bad"],
    ["REVIEW_ANSWER_NOT_APPLICABLE", "neutral"],
  ]),
);
/** @type {Partial<Record<quality.ReviewState, string>>} */
const STATE_TONES = {
  REVIEW_STATE_PENDING: "accent",
  REVIEW_STATE_SUBMITTED: "blue",
  REVIEW_STATE_APPEALED: "warn",
  REVIEW_STATE_DECIDED: "violet",
};

/** @param {quality.ReviewEvaluation} evaluation */
export const isSubmitted = (evaluation) => Number(evaluation.submittedWallMs) > 0;

/** @param {quality.QualityReview} review */
export const stateBadge = ({ state }) => badge(t(state), STATE_TONES[state]);

/** @param {{score?: number}} scored */
export const scoreBadge = ({ score = 0 }) =>
  badge(percent(score), score >= 0.85 ? "ok" : score >= 0.6 ? "warn" : "bad");

/** @param {quality.ReviewQuestion} question */
function questionText({ text, weight, critical }) {
  return html`<span class="wrap">${plain(text)} </span>
    ${weight > 0 && badge(t("weightOf", { weight }), "outline")} ${critical && badge(t("critical"), "bad")}`;
}

/** @param {{questions: quality.ReviewQuestion[], answers: quality.ReviewAnswer[], onChange: (answers: quality.ReviewAnswer[]) => void}} props */
export function Questions({ questions, answers, onChange }) {
  return questions.map(
    (question, at) => html`<fieldset key=${at}>
      <legend>${questionText(question)}</legend>
      <div class="answers">${[...ANSWERS].map(
        ([answer, tone]) => html`<label key=${answer} class=${tone}>
          <input type="radio" name="question-${at}" required checked=${answers[at] === answer} onChange=${() => onChange(answers.with(at, answer))} />${t(answer)}
        </label>`,
      )}</div>
    </fieldset>`,
  );
}

/** The submitted evaluations side by side. @param {{questions: quality.ReviewQuestion[], evaluations: quality.ReviewEvaluation[], spreads: number[]}} props */
export function Results({ questions, evaluations, spreads }) {
  const scores = evaluations.map(({ score }) => score ?? 0);
  const hasSpread = spreads.length > 0 && evaluations.length > 1;
  return html`<div class="card"><header><${ExportButton} class="end" name=${t("results")} /></header>
    <div class="rows" role="region" aria-label=${t("results")} tabindex="0"><table class="table">
    <thead><tr>
      <th scope="col">${t("question")}</th>${evaluations.map((evaluation) => html`<th scope="col">${plain(evaluation.reviewerName)}</th>`)}
      ${hasSpread && html`<th scope="col" class="n">${t("spread")}</th>`}
    </tr></thead>
    <tbody>
      ${questions.map(
        (question, at) => html`<tr key=${at} class=${hasSpread && spreads[at] ? "flagged warn" : ""}>
          <th scope="row">${questionText(question)}</th>
          ${evaluations.map(({ answers: { [at]: answer } }) => html`<td>${answer ? badge(t(answer), ANSWERS.get(answer)) : UNKNOWN}</td>`)}
          ${hasSpread && html`<td class="n">${number(100 * (spreads[at] ?? 0))}</td>`}
        </tr>`,
      )}
      <tr>
        <th scope="row"><b>${t("score")}</b></th>${evaluations.map((evaluation) => html`<td>${scoreBadge(evaluation)}</td>`)}
        ${hasSpread && html`<td class="n"><b>${number(Math.round(100 * (Math.max(...scores) - Math.min(...scores))))}</b></td>`}
      </tr>
    </tbody>
  </table></div></div>`;
}

/** What a reviewer or the agent wrote. @param {{title: string, text: string, wallMs?: Int64, hasFailed?: boolean}} props */
export function Statement({ title, text, wallMs, hasFailed }) {
  return (
    (text || hasFailed) &&
    html`<div class="card statement">
      <p class="row"><b class="clip">${title}</b>${wallMs && html`<time class="end muted sm">${dateTime(wallMs)}</time>`}</p>
      ${hasFailed && html`<p class="row tight toned bad">${icon("triangle-alert", "s")}${t("criticalFailure")}</p>`}
      ${text && html`<p class="soft"><${MessageText} text=${text} /></p>`}
    </div>`
  );
}
