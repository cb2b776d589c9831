// The supervisor's screen for surveys: the averages, the distribution and the answers. The filters live in the address.

import { route, setQuery } from "../app/router.js";
import { Checkbox, Select } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { DefinitionsLink } from "../components/measure-link.js";
import { connection } from "../lib/api/connection.js";
import { DAY_MS } from "../lib/dates.js";
import { useQuery } from "../lib/hooks.js";
import { idsOf, optionsFor, queueName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { Answers } from "./answers.js";
import { t } from "./messages.js";
import { Summary } from "./summary.js";

const PERIODS = ["1", "7", "30", "90"];
const SCORES = new Map([
  ["bad", [1, 2]],
  ["okay", [3]],
  ["good", [4, 5]],
]);

/** Several days are calendar days including today, as in the reports. One day is the last 24 hours. @param {number} days */
function periodStartMs(days) {
  const now = new Date(connection.now());
  if (days === 1) return now.getTime() - DAY_MS;
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() + 1 - days).getTime();
}

/** @param {{name: string, label: string, value: string, options: string[][]}} props */
function Filter({ name, label, value, options }) {
  const all = options.some(([known]) => known === value) ? options : [...options, [value, value]];
  return html`<${Select} label=${label} value=${value} options=${all} onChange=${(chosen) => setQuery({ [name]: chosen })} />`;
}

export function Screen() {
  const { query } = route.value;
  const read = (/** @type {string} */ name) => query.get(name) ?? "";
  const [surveyId, queue, agent, score, commented] = [
    read("id"),
    read("queue"),
    read("agent"),
    read("score"),
    read("commented"),
  ];
  const days = PERIODS.find((period) => period === query.get("days")) ?? "7";
  const directory = useQuery((signal) => connection.call("DeskService/GetDirectory", {}, { signal }), []).data;
  const agents = (directory?.colleagues ?? [])
    .filter((colleague) => colleague.agent)
    .map((colleague) => [colleague.agent, colleague.displayName]);
  // The period is counted back from each request.
  const filter = () =>
    surveyId
      ? { surveyId }
      : {
          fromWallMs: periodStartMs(Number(days)),
          queue,
          agent,
          scores: SCORES.get(score),
          commented: !!commented,
        };
  const everything = ["", t("all")];
  return html`<main class="page surveys">
    <header class="bar"><h1 class="grow">${t("surveys")}</h1><${DefinitionsLink} /></header>
    <div class="content">
      ${
        surveyId
          ? html`<p class="row"><a class="link row tight" href="/surveys">${icon("x", "s")}${t("showAll")}</a></p>`
          : html`<div class="filters" role="group" aria-label=${t("filters")}>
            <${Filter} name="days" label=${t("period")} value=${days} options=${PERIODS.map((period) => [period, t(period === "1" ? "lastDay" : "lastDays", { count: Number(period) })])} />
            <${Filter} name="score" label=${t("score")} value=${score}
              options=${[everything, ["bad", t("badScores")], ["okay", t("okayScores")], ["good", t("goodScores")]]} />
            <${Filter} name="queue" label=${t("queue")} value=${queue} options=${[everything, ...optionsFor(idsOf("queue"), queueName)]} />
            <${Filter} name="agent" label=${t("agent")} value=${agent} options=${[everything, ...agents]} />
            <${Checkbox} label=${t("commented")} checked=${!!commented} onChange=${() => setQuery({ commented: commented ? "" : "1" })} />
          </div>
          <${Summary} key="summary ${query}" filter=${filter} />`
      }
      <${Answers} key="answers ${query}" filter=${filter} />
    </div>
  </main>`;
}
