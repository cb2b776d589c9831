// The card with the running or last drill: its results, a chart and its timeline.

import { icon } from "../components/icon.js";
import { Empty, ErrorBanner } from "../components/states.js";
import { UNKNOWN, dateTime, duration, number, stopwatch } from "../lib/format.js";
import { useAction } from "../lib/hooks.js";
import { siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { ask } from "./dialogs.js";
import { SITES_MIN, sitesOf } from "./health.js";
import { t } from "./messages.js";
import { endDrill, lastDrill } from "./status.js";
import { STEPS } from "./timeline.js";

/** @typedef {import("./timeline.js").Drill} Drill */
/** @typedef {import("./timeline.js").Step} Step */

const OUTCOME_TONES = { running: "warn", recovered: "ok", notRecovered: "bad", unobserved: "neutral" };
/** @type {Record<Step, string>} */
const STEP_TONES = {
  cutOff: "bad",
  detected: "warn",
  leadersMoved: "warn",
  serving: "ok",
  reconnected: "ok",
  caughtUp: "ok",
};

/** @param {Drill["steps"][Step]} time */
function seconds(time) {
  if (!time) return UNKNOWN;
  return (
    (time.isUpperBound ? "≤ " : "") +
    number(time.ms / 1000, { style: "unit", unit: "second", maximumFractionDigits: 1 })
  );
}

/** @param {{drill: Drill}} props */
function Results({ drill: { groups, steps, report, plannedMs, observedMs, outcome, isJoined } }) {
  const { reconnected, caughtUp } = steps;
  const results = [
    [t("servedAfter"), groups.length > 0 ? seconds(steps.serving) : t("noPause")],
    [t("groupsMoved"), !isJoined && (groups.length === 0 || steps.leadersMoved) ? number(groups.length) : UNKNOWN],
    outcome || reconnected
      ? [t("cutOffFor"), seconds(report ? { ms: Number(report.durationMs) } : reconnected)]
      : [t("timeLeft"), stopwatch(plannedMs - observedMs)],
    [
      t("caughtUpIn"),
      seconds(caughtUp && reconnected && { ms: caughtUp.ms - reconnected.ms, isUpperBound: caughtUp.isUpperBound }),
    ],
  ];
  return html`<dl class="results">${results.map(([label, value]) => html`<div><dt>${label}</dt><dd class="num">${value}</dd></div>`)}</dl>`;
}

/** Draws the state of the site and of the service over time. The list of steps has the same data. @param {{drill: Drill}} props */
function Chart({ drill: { site, groups, steps, plannedMs, observedMs, outcome } }) {
  const totalMs = 1.05 * (outcome ? observedMs : Math.max(plannedMs, observedMs)) || 1;
  const endMs = outcome === "recovered" ? totalMs : observedMs;
  /** @param {string} label @param {[tone: string, untilMs: number | undefined][]} phases */
  function lane(label, phases) {
    const ends = phases.map(([, untilMs]) => untilMs ?? endMs);
    const width = (/** @type {number} */ at) => `${(100 * ((ends[at] ?? 0) - (ends[at - 1] ?? 0))) / totalMs}%`;
    return html`<span class="clip">${label}</span>
      <span class="lane">${phases.map(([tone], at) => html`<span class=${tone} style=${{ inlineSize: width(at) }} />`)}</span>`;
  }
  return html`<div class="lanes" aria-hidden="true">
    ${lane(siteName(site), [
      ["bad", steps.reconnected?.ms],
      ["warn", steps.caughtUp?.ms],
      ["ok", endMs],
    ])}
    ${lane(t("service"), [
      [steps.serving?.isUpperBound ? "neutral" : "bad", groups.length > 0 ? steps.serving?.ms : 0],
      ["ok", endMs],
    ])}
  </div>`;
}

/** @param {{drill: Drill}} props */
function Steps({ drill: { groups, steps, outcome, report } }) {
  const relevant = STEPS.filter((step) => groups.length > 0 || (step !== "leadersMoved" && step !== "serving"));
  return html`<ol class="steps" aria-label=${t("timeline")}>
    ${relevant.map(
      (step, at) => html`<li key=${step}>
        <span class="tile ${steps[step] ? `reached ${STEP_TONES[step]}` : "neutral"}" aria-hidden="true">${at + 1}</span>
        <b>${t(step)}</b>
        <span class="muted num">${steps[step] ? seconds(steps[step]) : t(outcome ? "notObserved" : "waiting")}</span>
      </li>`,
    )}
  </ol>
  ${report?.earlyEndReason && html`<p class="early soft sm wrap">${t("endedEarly", { reason: report.earlyEndReason })}</p>`}`;
}

/** @param {{drill: Drill}} props */
function Caption({ drill }) {
  const state = drill.outcome ?? "running";
  const time = dateTime(drill.startedMs, { timeZoneName: "short" });
  return html`<span class="badge ${OUTCOME_TONES[state]}" role="status">${t(state)}</span>
    <p class="clip muted sm">${t("drillCaption", { name: siteName(drill.site), duration: duration(drill.plannedMs), time })}</p>`;
}

/** @param {{status: import("./health.js").Status}} props */
export function DrillCard({ status }) {
  const drill = lastDrill.value?.clusterId === status.clusterId ? lastDrill.value : undefined;
  const running = drill?.outcome ? undefined : drill;
  const hasSites = sitesOf(status).length >= SITES_MIN;
  const hasOnlyServiceProblems =
    status.health === "HEALTH_DEGRADED" &&
    status.problems.every((problem) => status.serviceProblems?.includes(problem));
  const canStart = hasSites && (status.health === "HEALTH_OK" || hasOnlyServiceProblems);
  const ending = useAction();
  const isEnding = ending.busy || !!running?.isEnding;
  return html`<section class="card drill" aria-label=${t("drill")}>
    <header>
      <h2>${t(drill && !running ? "lastDrill" : "drill")}</h2>
      ${drill && html`<${Caption} drill=${drill} />`}
      ${
        running
          ? html`<button type="button" class="btn end" aria-busy=${isEnding} onClick=${() => isEnding || ending.run(() => endDrill(running.site))}>
            ${icon("x")}${t(isEnding ? "endingDrill" : "endDrill")}
          </button>`
          : html`<button type="button" class="btn primary end" disabled=${!canStart} onClick=${() => ask("drill")}>${icon("play")}${t("runDrill")}</button>`
      }
    </header>
    ${running && html`<${ErrorBanner} error=${ending.error} />`}
    ${
      drill
        ? html`<${Results} drill=${drill} /><${Chart} drill=${drill} /><${Steps} drill=${drill} />`
        : html`<${Empty} icon="flask-conical" title=${t("noDrill")} text=${t("noDrillText")} />`
    }
    <footer class="soft">${icon("info", "s")}<p>
      ${drill && t(drill.isJoined ? "joinedDrill" : "observedTimes")}${" "}
      ${!running && (!drill || !canStart) && t(hasSites ? "drillNeedsHealth" : "drillNeedsSites")}
    </p></footer>
  </section>`;
}
