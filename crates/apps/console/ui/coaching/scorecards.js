// One month's recognition board and scorecards.

import { route, setQuery } from "../app/router.js";
import { hasRole, me } from "../app/session.js";
import { Select } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { badge, list } from "../components/list.js";
import { MeasureLink } from "../components/measure-link.js";
import { t as common } from "../components/messages.js";
import { Empty, PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toastError } from "../components/toast.js";
import { connection } from "../lib/api/connection.js";
import { saveCsv } from "../lib/download.js";
import { UNKNOWN, number, percent, stopwatch } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { language } from "../lib/i18n.js";
import { siteName, teamName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { MEASURES, isTime } from "./goals.js";
import { t } from "./messages.js";

/** @typedef {import("./goals.js").Measure} Measure */

const POINTS_MAX = 120;
const MONTHS = 13;
/** The ID under which each of the scorecard's measures is defined. */
const DEFINITIONS = {
  replyTime: "reply_time",
  handleTime: "aht",
  fcr: "fcr",
  csat: "csat",
  quality: "quality",
  adherence: "adherence",
};

/** @param {Measure} measure @param {number} [value] */
const format = (measure, value) =>
  value === undefined ? UNKNOWN : isTime(measure) ? stopwatch(Math.round(value) * 1000) : percent(value / 100);
/** @param {number} [score] */
const formatScore = (score) => number(score, { minimumFractionDigits: 1, maximumFractionDigits: 1 });
/** @param {number} points */
const toneOf = (points) => (points >= 100 ? "ok" : points >= 85 ? "warn" : "bad");

/** Returns the value and the label of the current month, whose value is empty, and of those before it. */
function months() {
  const now = new Date(connection.now());
  return Array.from({ length: MONTHS }, (_, back) => {
    const first = new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() - back));
    const label = first.toLocaleDateString(language.value, { year: "numeric", month: "long", timeZone: "UTC" });
    return back === 0 ? ["", t("thisMonth")] : [first.toISOString().slice(0, 7), label];
  });
}

/** @param {{board: coaching.RecognitionPlace[]}} props */
function Board({ board }) {
  return html`<section class="card" aria-label=${t("board")}>
    <header>${icon("trophy")}<h2>${t("board")}</h2></header>
    <ol class="board">${board.map(
      (place) => html`<li key=${place.agent}>
        <span class="tile num ${place.rank === 1 ? "warn" : "accent"}">${place.rank}</span>
        <div><b class="clip">${plain(place.displayName)}</b><span class="muted sm">${siteName(place.site)}</span></div>
      </li>`,
    )}</ol>
  </section>`;
}

/** @param {{card: coaching.AgentScorecard, settings?: coaching.CoachingSettings}} props */
function OwnScorecard({ card, settings }) {
  const rank = card.rank
    ? t("yourRank", { rank: card.rank })
    : t("notRanked", { count: settings?.rankedFromHandled ?? 0 });
  return html`<section class="card" aria-label=${t("yourScorecard")}>
    <header><h2>${t("yourScorecard")}</h2></header>
    <dl class="measures">
      <div><dt>${t("score")}</dt><dd class="figure num">${formatScore(card.score)}</dd><dd class="muted sm">${rank}</dd></div>
      ${MEASURES.map((measure) => {
        const [result, goal] = [card[measure], settings?.[measure]];
        const style = {
          "--value": `${(100 * (result?.points ?? 0)) / POINTS_MAX}%`,
          "--goal": `${10_000 / POINTS_MAX}%`,
        };
        return html`<div key=${measure}>
          <dt><${MeasureLink} id=${DEFINITIONS[measure]}>${t(measure)}<//></dt><dd class="figure num">${format(measure, result?.value)}</dd>
          <dd class="meter goal ${toneOf(result?.points ?? 0)}" style=${style} />
          <dd class="muted sm">${t("goalText", { target: format(measure, goal?.target), weight: goal?.weight ?? 0 })}</dd>
        </div>`;
      })}
    </dl>
  </section>`;
}

/** @param {coaching.AgentScorecard[]} rows */
function table(rows) {
  /** @param {Measure} measure @returns {import("../components/list.js").Column<coaching.AgentScorecard>} */
  const column = (measure) => [
    t(measure),
    ({ [measure]: result }) =>
      html`<span class="num" title=${result && t("points", { points: formatScore(result.points) })}>${format(measure, result?.value)}</span>`,
  ];
  return list({
    label: t("scorecards"),
    rows,
    name: (card) => card.agent,
    columns: [
      [t("agent"), (card) => card.displayName],
      [t("rank"), (card) => html`<span class="num">${card.rank || UNKNOWN}</span>`],
      [t("score"), ({ score }) => (score === undefined ? UNKNOWN : badge(formatScore(score), toneOf(score)))],
      [t("team"), (card) => teamName(card.team)],
      [t("handled"), (card) => html`<span class="num">${number(card.handled)}</span>`],
      ...MEASURES.map(column),
    ],
    empty: { icon: "award", title: t("noScorecards"), text: t("noScorecardsText") },
  });
}

export function Scorecards() {
  const month = route.value.query.get("month") ?? "";
  const query = useQuery((signal) => connection.call("CoachingService/GetScorecards", { month }, { signal }), [month]);
  const isSupervisor = hasRole("ROLE_SUPERVISOR");
  const download = () =>
    connection
      .call("CoachingService/GetScorecards", { month, csv: true })
      .then((found) => saveCsv(found.csv, `scorecards-${found.month}.csv`), toastError);
  return html`<div class="toolbar">
      <${Select} label=${t("month")} value=${month} options=${months()} onChange=${(chosen) => setQuery({ month: chosen })} />
      ${query.data?.hasSample && badge(common("sampleData"), "outline")}
      ${isSupervisor && html`<button type="button" class="btn end" onClick=${download}>${icon("download")}${t("export")}</button>`}
    </div>
    ${whenLoaded(query, ({ scorecards, board, settings, missingSites }) => {
      const own = scorecards.find((card) => card.agent === me().agent);
      return html`<${PartialBanner} cells=${missingSites} />
        ${own && html`<${OwnScorecard} card=${own} settings=${settings} />`}
        ${!own && !isSupervisor && html`<div class="card"><${Empty} icon="award" title=${t("noScorecards")} text=${t("noScorecardsText")} /></div>`}
        ${board.length > 0 && html`<${Board} board=${board} />`}
        ${isSupervisor && table(scorecards)}`;
    })}`;
}
