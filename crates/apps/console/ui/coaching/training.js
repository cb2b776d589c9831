// Training assignments: assigning, completing, confirming and canceling them.

import { hasRole, me } from "../app/session.js";
import { field } from "../components/forms/draft.js";
import { confirmAction, showForm } from "../components/forms/form-dialogs.js";
import { badge, list, usePages } from "../components/list.js";
import { AddButton } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toastError } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime, duration } from "../lib/format.js";
import { agentName, optionsFor, skillName } from "../lib/names.js";
import { html, useRef } from "../lib/preact.js";
import { numberField } from "./goals.js";
import { t } from "./messages.js";

const POLL_MS = 30_000;
/** @type {Record<coaching.TrainingState, [Parameters<typeof t>[0], string] | undefined>} */
const STATES = {
  TRAINING_STATE_UNSPECIFIED: undefined,
  TRAINING_STATE_OPEN: ["open", "accent"],
  TRAINING_STATE_AWAITING_CONFIRMATION: ["awaiting", "warn"],
  TRAINING_STATE_COMPLETED: ["completed", "ok"],
  TRAINING_STATE_CANCELED: ["canceled", "neutral"],
};

/** @param {coaching.TrainedSkill} earned */
export const skillText = ({ skill, level }) => t("skillLevel", { skill: skillName(skill), level });

/** @param {coaching.ListDevelopmentPlansResponse} known @param {() => void} reload */
function showAssign({ plans, skills }, reload) {
  const requestId = newId();
  showForm({
    title: t("assign"),
    submitLabel: t("assign"),
    initial: { agent: plans[0]?.agent, title: "", minutes: 30, due: "", skill: "", level: 3 },
    fields: [
      field("agent", t("agent"), { options: plans.map((plan) => [plan.agent, plan.displayName]) }),
      field("title", t("topic"), { attributes: { required: true, maxlength: 100 } }),
      numberField("minutes", t("minutes"), 480, { min: 5 }),
      field("due", t("due"), { attributes: { type: "date" } }),
      field("skill", t("raises"), { options: [["", t("none")], ...optionsFor(skills, skillName)] }),
      { ...numberField("level", t("level"), 5, { min: 1 }), when: (values) => !!Object(values).skill },
    ],
    submit: ({ due, skill, level, ...rest }) =>
      connection
        .call("CoachingService/AssignTraining", {
          ...rest,
          requestId,
          dueWallMs: due ? new Date(`${due}T23:59`).getTime() : 0,
          raises: skill ? { skill, level } : undefined,
        })
        .then(reload),
  });
}

/** @param {coaching.TrainingAssignment} row @param {() => void} reload */
function buttons({ trainingId, agent, title, state, raises }, reload) {
  const [isOpen, isOwn] = [state === "TRAINING_STATE_OPEN", agent === me().agent];
  if (!isOpen && state !== "TRAINING_STATE_AWAITING_CONFIRMATION") return null;
  const complete = () =>
    connection.call("CoachingService/CompleteTraining", { requestId: newId(), trainingId }).then(reload, toastError);
  const cancel = () =>
    confirmAction(t("cancelTitle"), title, t("cancelTraining"), () =>
      connection.call("CoachingService/CancelTraining", { requestId: newId(), trainingId }).then(reload),
    );
  return html`<div class="row">
    ${(isOpen || !isOwn) && html`<button type="button" class="btn small" onClick=${complete}>${t(raises && !isOwn ? "confirm" : "markDone")}</button>`}
    ${hasRole("ROLE_SUPERVISOR") && html`<button type="button" class="btn small ghost" onClick=${cancel}>${t("cancelTraining")}</button>`}
  </div>`;
}

/** @param {coaching.TrainingAssignment} row */
function stateBadge({ state, dueWallMs }) {
  const isOverdue = state === "TRAINING_STATE_OPEN" && Number(dueWallMs) > 0 && Number(dueWallMs) < connection.now();
  const [label, tone] = STATES[state] ?? ["open", "neutral"];
  return isOverdue ? badge(t("overdue"), "bad") : badge(t(label), tone);
}

/** Returns the unfinished assignments and then the others, each by their last change. @param {coaching.ListTrainingResponse} page */
function sorted({ assignments }) {
  const isFinished = (/** @type {coaching.TrainingAssignment} */ { state }) => /COMPLETED|CANCELED/.test(state);
  return [...assignments].sort(
    (a, b) => Number(isFinished(a)) - Number(isFinished(b)) || Number(b.changedWallMs) - Number(a.changedWallMs),
  );
}

export function Training() {
  const hasPages = useRef(false);
  const { query, footer, allRows } = usePages(
    async (pageToken, signal) => {
      const [page, known] = await Promise.all([
        connection.call("CoachingService/ListTraining", { pageToken }, { signal }),
        connection.call("CoachingService/ListDevelopmentPlans", {}, { signal }),
      ]);
      hasPages.current = !!(pageToken || page.nextPageToken);
      return { ...page, known };
    },
    sorted,
    POLL_MS,
  );
  return whenLoaded(query, ({ known, ...page }) => {
    return html`<div class="toolbar">
        <p class="soft grow">${t("trainingText")}</p>
        ${hasRole("ROLE_SUPERVISOR") && html`<${AddButton} label=${t("assign")} onClick=${() => showAssign(known, query.reload)} />`}
      </div>
      ${list({
        label: t("training"),
        rows: sorted(page),
        name: (row) => row.trainingId,
        columns: [
          [
            t("topic"),
            ({ title, conversationId }) =>
              conversationId
                ? html`<a class="link cell" href="/inbox/all/${encodeURIComponent(conversationId)}">${plain(title)}</a>`
                : title,
          ],
          [t("agent"), ({ agent }) => agentName(agent)],
          [t("state"), stateBadge],
          [t("length"), ({ minutes }) => (minutes % 60 ? t("minuteCount", { minutes }) : duration(minutes * 60_000))],
          [t("due"), ({ dueWallMs }) => (Number(dueWallMs) ? dateTime(dueWallMs) : "")],
          [t("raises"), ({ raises }) => (raises ? skillText(raises) : "")],
          [t("nextStep"), (row) => buttons(row, query.reload)],
        ],
        empty: { icon: "graduation-cap", title: t("noTraining") },
        // A list of one page keeps its search.
        ...(hasPages.current && { footer, allRows }),
      })}`;
  });
}
