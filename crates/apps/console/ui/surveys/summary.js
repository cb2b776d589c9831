// CSAT, and the mean and the distribution of each score.

import { MeasureLink } from "../components/measure-link.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { connection } from "../lib/api/connection.js";
import { UNKNOWN, number, percent } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t as reports } from "../reports/messages.js";
import { QUESTIONS, toneOf } from "./answers.js";
import { t } from "./messages.js";

const POLL_MS = 15_000;

/** @param {surveys.ScoreSummary} [summary] */
const totalOf = (summary) => (summary?.counts ?? []).reduce((sum, count) => sum + count, 0);

/**
 * Shows the CSAT of the answers on this screen.
 * @param {{summary?: surveys.ScoreSummary}} props
 */
function Csat({ summary }) {
  const name = reports("measure-csat");
  return html`<section class="card question" aria-label=${name}>
    <h2><${MeasureLink} id="csat">${name}<//></h2>
    <p class="row">
      <b class="average num">${percent(summary?.satisfied, 1)}</b>
      <span class="end muted sm">${t("answerCount", { count: totalOf(summary) })}</span>
    </p>
    <p class="muted sm">${reports("definition-csat")}</p>
  </section>`;
}

/** @param {{title: string, summary?: surveys.ScoreSummary}} props */
function Question({ title, summary }) {
  const { counts = [], averageHundredths = 0 } = summary ?? {};
  const total = totalOf(summary);
  const average = total ? number(averageHundredths / 100, { minimumFractionDigits: 2 }) : UNKNOWN;
  return html`<section class="card question" aria-label=${title}>
    <h2>${title}</h2>
    <p class="row"><b class="average num">${average}</b><span class="end muted sm">${t("answerCount", { count: total })}</span></p>
    <ul>${[5, 4, 3, 2, 1].map((score) => {
      const count = counts[score - 1] ?? 0;
      return html`<li key=${score}>
        <span class="num" aria-hidden="true">${score}</span><span class="sr">${t("outOfFive", { score })}</span>
        <span class="meter ${toneOf(score)}" style=${{ "--value": `${total ? (100 * count) / total : 0}%` }} />
        <span class="num">${number(count)}</span><span class="num muted">${percent(count / total)}</span>
      </li>`;
    })}</ul>
  </section>`;
}

/** @param {{filter: () => Input<surveys.SurveyFilter>}} props */
export function Summary({ filter }) {
  const query = useQuery(
    (signal) => connection.call("SurveyService/SummarizeSurveys", { filter: filter() }, { signal }),
    [],
    POLL_MS,
  );
  return whenLoaded(
    query,
    (found) => html`<${PartialBanner} cells=${found.missingCells} />
      ${found.truncated && html`<p class="banner warn" role="status">${t("truncated")}</p>`}
      <div class="questions">
        <${Csat} summary=${found.score} />
        ${QUESTIONS.map((name) => html`<${Question} key=${name} title=${t(name)} summary=${found[name]} />`)}
      </div>`,
  );
}
