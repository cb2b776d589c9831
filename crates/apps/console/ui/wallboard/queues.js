// The queues, worst first, and pausing and resuming them.

import { hasRole, me } from "../app/session.js";
import { Dialog, ReasonField } from "../components/dialog.js";
import { ExportButton } from "../components/export.js";
import { icon } from "../components/icon.js";
import { MeasureLink } from "../components/measure-link.js";
import { Empty, Loading } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { UNKNOWN, number } from "../lib/format.js";
import { queueName, userName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { METRICS, linkOf, overdueText, textOf } from "./metrics.js";
import { Sparkline } from "./sparkline.js";
import { useSteadyRows } from "./steady.js";

/** The states of a queue, worst first. */
const STATES = /** @type {const} */ ([
  { text: "queueCritical", tone: "bad", icon: "circle-alert" },
  { text: "queueAtRisk", tone: "warn", icon: "triangle-alert" },
  { text: "queuePaused", tone: "accent", icon: "pause" },
  { text: "queueOpen", tone: "neutral", icon: "activity" },
  { text: "queueOnTarget", tone: "ok", icon: "check" },
  { text: "queueIdle", tone: "neutral", icon: "coffee" },
  { text: "queueClosed", tone: "neutral", icon: "moon" },
]);

/** @typedef {{view: api.QueueView, figures?: wallboard.Figures, alerts: wallboard.Alert[], state: (typeof STATES)[number]}} QueueRow */

/** @param {api.QueueView} view */
const goalOf = (view) => view.acceptedInTime?.targetBasisPoints ?? 0;

/** @param {api.QueueView} view @param {wallboard.Alert[]} alerts @param {wallboard.Figures} [figures] */
function stateOf(view, alerts, figures) {
  const [critical, atRisk, paused, open, onTarget, idle, closed] = STATES;
  if (alerts.length > 0) return alerts.some((alert) => alert.critical) ? critical : atRisk;
  if (view.paused) return paused;
  // The service level does not include what arrived before its period.
  const overdue = Number(figures?.overdueNow ?? 0);
  if (overdue > Number(figures?.overdue ?? 0)) return atRisk;
  if (view.outOfHours && view.waiting === 0) return closed;
  // Only a measured service level is on target, and not the mere absence of alerts.
  const level = figures?.serviceLevelBasisPoints;
  if (level !== undefined) return level >= goalOf(view) && overdue === 0 ? onTarget : open;
  return view.waiting + (figures?.waitingAsynchronous ?? 0) + view.offered + view.active > 0 ? open : idle;
}

/** @param {api.QueueView[]} views @param {wallboard.GetWallboardResponse} board @returns {QueueRow[]} */
function worstFirst(views, board) {
  const figures = new Map(board.queues.map((row) => [row.name, row.figures]));
  const alertsByQueue = Map.groupBy(board.alerts, (alert) => alert.queue);
  const rows = views.map((view) => {
    const alerts = alertsByQueue.get(view.queue) ?? [];
    return { view, figures: figures.get(view.queue), alerts, state: stateOf(view, alerts, figures.get(view.queue)) };
  });
  const level = (/** @type {QueueRow} */ row) => row.figures?.serviceLevelBasisPoints ?? 10_001;
  const wait = (/** @type {QueueRow} */ row) => Number(row.figures?.longestWaitMs ?? 0);
  return rows.sort(
    (one, other) =>
      STATES.indexOf(one.state) - STATES.indexOf(other.state) ||
      level(one) - level(other) ||
      wait(other) - wait(one) ||
      one.view.queue.localeCompare(other.view.queue),
  );
}

/** @param {string} queue */
export const queueLink = (queue) => `/inbox/live?queue=${encodeURIComponent(queue)}`;

/** @param {QueueRow} row */
function serviceLevel({ view, figures, alerts }) {
  const [value, goal] = [figures?.serviceLevelBasisPoints, goalOf(view)];
  if (value === undefined) return html`<span class="soft">${UNKNOWN}</span>`;
  const tone = value >= goal ? "ok" : alerts.some((alert) => alert.critical) ? "bad" : "warn";
  const target = t("target", { limit: METRICS.serviceLevel.format(goal) });
  return html`<span class="level">
    <b class="num">${textOf(METRICS.serviceLevel, figures)}</b>
    <span class="meter goal ${tone}" role="img" aria-label=${target} title=${target} style=${{ "--value": `${value / 100}%`, "--goal": `${goal / 100}%` }} />
  </span>`;
}

/** @param {api.QueueView} view @param {(view: api.QueueView) => void} onToggle */
function pauseButton(view, onToggle) {
  const isPaused = !!view.supervisorOverride?.paused;
  // A pause affects every site. One in the routing configuration can only be lifted there.
  if (me().sites.length > 0 || (view.pausedByConfig && !isPaused)) return null;
  const label = t(isPaused ? "resumeQueue" : "pauseQueue", { queue: queueName(view.queue) });
  return html`<button type="button" class="btn small square ghost" aria-label=${label} title=${label} onClick=${() => onToggle(view)}>
    ${icon(isPaused ? "play" : "pause")}
  </button>`;
}

/** @param {{row: QueueRow, trend?: wallboard.GetTrendResponse, wallMs: number, onToggle: (view: api.QueueView) => void}} props */
function Row({ row, trend, wallMs, onToggle }) {
  const { view, figures, state } = row;
  const waiting = trend?.queues.find(({ queue }) => queue === view.queue)?.waiting;
  const past = (trend?.points ?? []).map((point, at) => ({
    wallMs: Number(point.wallMs),
    value: point.partial ? undefined : (waiting?.[at] ?? 0),
  }));
  const points = [...past.filter((point) => point.wallMs < wallMs), { wallMs, value: figures?.waiting }];
  const isLate = row.alerts.some(({ kind }) => kind === "ALERT_KIND_LONGEST_WAIT");
  const isAlerting = row.alerts.length > 0;
  const answered = Number(figures?.answered ?? 0);
  const leftMessage = Number(figures?.leftMessage ?? 0);
  const messages = figures?.waitingAsynchronous ?? 0;
  return html`<tr class=${state.tone === "bad" ? "flagged bad" : ""}>
    <th scope="row"><a class="clip name" href=${queueLink(view.queue)}><b>${plain(queueName(view.queue))}</b></a></th>
    <td><span class="row tight">
      <span class="badge ${state.tone}">${icon(state.icon)}${t(state.text)}</span>
      ${view.paused && isAlerting && html`<span class="badge accent">${t("queuePaused")}</span>`}
    </span></td>
    <td class="n">
      <b>${textOf(METRICS.waiting, figures)}</b>
      ${messages > 0 && html`<p class="muted xs">${t("waitingMessages", { count: messages })}</p>`}
    </td>
    <td class="minor"><${Sparkline} points=${points} stepMs=${Number(trend?.stepMs ?? 0)} tone=${isAlerting ? state.tone : "neutral"} /></td>
    <td class="n ${isLate ? "toned bad" : ""}">${figures?.waiting ? textOf(METRICS.longestWait, figures) : UNKNOWN}</td>
    <td class="apart">
      ${serviceLevel(row)}
      ${overdueText(figures) && html`<p class="xs toned warn"><${MeasureLink} id="overdue">${overdueText(figures)}<//></p>`}
      ${answered > 0 && html`<p class="muted xs">${t("answeredCount", { count: answered })}</p>`}
    </td>
    <td class="n soft">${textOf(METRICS.asa, figures)}</td>
    <td class="n soft detail">
      ${textOf(METRICS.abandonment, figures)}
      ${leftMessage > 0 && html`<p class="muted xs">${t("leftMessage", { count: leftMessage })}</p>`}
    </td>
    <td class="n soft">${number(view.staffing?.ready)}</td>
    <td class="action control">${pauseButton(view, onToggle)}</td>
  </tr>`;
}

/** @param {{view: api.QueueView, onClose: () => void}} props */
function PauseDialog({ view: { queue, waiting, waitingAsynchronous, supervisorOverride: pause }, onClose }) {
  const named = { queue: queueName(queue) };
  /** @param {Record<string, string>} values */
  async function submit({ reason }) {
    const method = pause?.paused ? "SupervisorService/ResumeQueue" : "SupervisorService/PauseQueue";
    await connection.call(method, { requestId: newId(), queue, reason });
    toast(t(pause?.paused ? "queueWasResumed" : "queueWasPaused", named));
  }
  const texts = pause?.paused
    ? {
        title: t("resumeQueue", named),
        submitLabel: t("resume"),
        description: t("resumeText", { by: userName(pause.supervisor), reason: pause.reason }),
      }
    : {
        title: t("pauseQueue", named),
        submitLabel: t("pause"),
        description: t("pauseText", { count: waiting + waitingAsynchronous }),
        danger: true,
      };
  return html`<${Dialog} ...${texts} onSubmit=${submit} onClose=${onClose}><${ReasonField} /><//>`;
}

/** @param {{views?: api.QueueView[], board?: wallboard.GetWallboardResponse, trend?: wallboard.GetTrendResponse}} props */
export function Queues({ views, board, trend }) {
  const [toggled, setToggled] = useState(/** @type {api.QueueView | undefined} */ (undefined));
  const { rows, container } = useSteadyRows(views && board ? worstFirst(views, board) : [], (row) => row.view.queue);
  function body() {
    if (!views || !board) return html`<${Loading} lines=${5} />`;
    if (rows.length === 0)
      return html`<${Empty} icon="layers" tone="neutral" title=${t("noQueues")} text=${t(me().sites.length > 0 ? "noQueuesLimited" : "noQueuesText")} />`;
    return html`<div class="scroll" ...${container}><table class="table">
      <thead><tr>
        <th>${t("queue")}</th><th>${t("status")}</th><th class="n">${linkOf(METRICS.waiting)}</th><th class="minor">${t("trend")}</th>
        <th class="n">${linkOf(METRICS.longestWait, t("longest"))}</th>
        <th class="apart">${linkOf(METRICS.serviceLevel)}</th><th class="n">${linkOf(METRICS.asa)}</th>
        <th class="n detail">${linkOf(METRICS.abandonment, t("abandoned"))}</th><th class="n" title=${t("readyAgents")}>${t("agents")}</th>
        <th class="control"><span class="sr">${t("actions")}</span></th>
      </tr></thead>
      <tbody>${rows.map(({ key, row }) => html`<${Row} key=${key} row=${row} trend=${trend} wallMs=${Number(board.wallMs)} onToggle=${setToggled} />`)}</tbody>
    </table></div>`;
  }
  return html`<section class="card queues" aria-label=${t("queues")}>
    <header>
      <h2>${t("queues")}</h2><span class="muted sm clip">${t("worstFirst")}</span>
      ${hasRole("ROLE_ADMIN") && html`<a class="link sm end control" href="/settings/queues">${t("manageQueues")}</a>`}
      ${rows.length > 0 && html`<${ExportButton} class="control ${hasRole("ROLE_ADMIN") ? "" : "end"}" name=${t("queues")} />`}
    </header>
    ${body()}
    ${toggled && html`<${PauseDialog} view=${toggled} onClose=${() => setToggled(undefined)} />`}
  </section>`;
}
