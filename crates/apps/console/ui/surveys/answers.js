// The list of answered surveys, and the parts that show one survey.

import { ExportButton, readAllRows, toSheet } from "../components/export.js";
import { icon } from "../components/icon.js";
import { t as common } from "../components/messages.js";
import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { FoldedText } from "../components/transcript/transcript.js";
import { connection } from "../lib/api/connection.js";
import { UNKNOWN, dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { accountName, queueName } from "../lib/names.js";
import { html, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";

export const QUESTIONS = /** @type {const} */ (["score", "speed", "resolution", "attitude"]);
const POLL_MS = 3_000;

/** @param {number} score */
export const toneOf = (score) => (score >= 4 ? "ok" : score === 3 ? "warn" : score > 0 ? "bad" : "neutral");

/**
 * The comment, the detailed scores and the follow-up of a survey.
 * @param {{survey: {answers?: Partial<surveys.SurveyAnswers>, language: string, followUpTicketId?: string}}} props
 */
function AnswerDetails({ survey: { answers, language, followUpTicketId } }) {
  const details = QUESTIONS.slice(1).filter((name) => answers?.[name]);
  return html`${answers?.comment && html`<div class="soft"><${FoldedText} text=${answers.comment} lang=${language} characters=${200} lines=${4} /></div>`}
    ${
      (details.length > 0 || followUpTicketId) &&
      html`<p class="survey-details">
        ${details.map((name) => html`<span key=${name} class="badge outline">${t(name)} ${answers?.[name]}/5</span>`)}
        ${followUpTicketId && html`<a class="link sm" href="/inbox/all/${followUpTicketId}">${t("followUp", { id: followUpTicketId })}</a>`}
      </p>`
    }`;
}

/** @param {{survey: surveys.Survey}} props */
function Answer({ survey }) {
  const { surveyId, aboutTicket, customerName, agentName, queue, account, answeredWallMs } = survey;
  const score = survey.answers?.score ?? 0;
  return html`<li class="answer">
    <span class="tile num ${toneOf(score)}" role="img" aria-label=${score ? t("outOfFive", { score }) : t("noScore")}>${score || UNKNOWN}</span>
    <div>
      <p class="row">
        <b class="clip">${plain(customerName || t("customer"))}</b>
        ${survey.sample ? html`<span class="badge outline">${common("sampleData")}</span>` : html`<a class="link sm" href="/inbox/all/${surveyId}">${aboutTicket ? t("ticket", { id: surveyId }) : common("openConversation")}</a>`}
        <time class="end muted sm">${dateTime(answeredWallMs)}</time>
      </p>
      <p class="clip muted sm">${plain([agentName, queueName(queue), accountName(account)].filter(Boolean).join(" · "))}</p>
      <${AnswerDetails} survey=${survey} />
    </div>
  </li>`;
}

/** @param {Input<surveys.SurveyFilter>} filter */
async function loadSheet(filter) {
  /** @type {import("../components/list.js").Column<surveys.Survey>[]} */
  const columns = [
    [t("answeredAt"), (survey) => dateTime(survey.answeredWallMs)],
    [t("customer"), (survey) => survey.customerName],
    [t("agent"), (survey) => survey.agentName],
    [t("queue"), (survey) => queueName(survey.queue)],
    [t("channelColumn"), (survey) => accountName(survey.account)],
  ];
  for (const name of QUESTIONS) columns.push([t(name), ({ answers }) => String(answers?.[name] || "")]);
  columns.push([t("commentColumn"), ({ answers }) => answers?.comment], [t("reference"), (survey) => survey.surveyId]);
  const all = await readAllRows(
    (pageToken) => connection.call("SurveyService/ListSurveys", { filter, pageToken }),
    (page) => page.surveys,
  );
  return toSheet(columns, all);
}

/** @param {{filter: () => Input<surveys.SurveyFilter>}} props */
export function Answers({ filter }) {
  const [tokens, setTokens] = useState(/** @type {string[]} */ ([]));
  const pageToken = tokens.at(-1) ?? "";
  const asked = useRef(filter());
  /** A token is valid only for the period of the first page. @param {AbortSignal} signal */
  function load(signal) {
    if (!pageToken) asked.current = filter();
    return connection.call("SurveyService/ListSurveys", { filter: asked.current, pageToken }, { signal });
  }
  const query = useQuery(load, [pageToken], pageToken ? 0 : POLL_MS);
  const next = query.data?.nextPageToken;
  return html`<section class="card" aria-label=${t("answers")}>
    <header><h2>${t("answers")}</h2><${ExportButton} class="end" name=${t("answers")} load=${() => loadSheet(filter())} /></header>
    ${whenLoaded(
      query,
      ({
        surveys,
        missingCells,
      }) => html`<${ErrorBanner} error=${query.error} /><${PartialBanner} cells=${missingCells} />
        ${
          surveys.length === 0
            ? html`<${Empty} icon="star" title=${t("empty")} text=${t("emptyText")} />`
            : html`<ul>${surveys.map((survey) => html`<${Answer} key="${survey.surveyId} ${survey.answeredWallMs}" survey=${survey} />`)}</ul>`
        }`,
    )}
    ${
      (pageToken || next) &&
      html`<footer>
        <button type="button" class="btn small" disabled=${!pageToken} onClick=${() => setTokens(tokens.slice(0, -1))}>${icon("chevron-left")}${t("newer")}</button>
        <button type="button" class="btn small" disabled=${!next} onClick=${() => next && setTokens([...tokens, next])}>${t("older")}${icon("chevron-right")}</button>
      </footer>`
    }
  </section>`;
}
