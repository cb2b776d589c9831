// Each agent's onboarding period, load limits and earned skills.

import { hasRole } from "../app/session.js";
import { field } from "../components/forms/draft.js";
import { showForm } from "../components/forms/form-dialogs.js";
import { list } from "../components/list.js";
import { whenLoaded } from "../components/states.js";
import { connection, newId } from "../lib/api/connection.js";
import { DAY_MS } from "../lib/dates.js";
import { dateTime, number } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { numberField } from "./goals.js";
import { t } from "./messages.js";
import { skillText } from "./training.js";

/** @param {coaching.DevelopmentPlan} plan @param {() => void} reload */
function showEdit({ agent, displayName, concurrentMax, dailyMax, onboardingUntilWallMs, earnedSkills }, reload) {
  const daysLeft = Math.max(
    0,
    Math.round((Number(onboardingUntilWallMs) - connection.now()) / DAY_MS),
    Number(onboardingUntilWallMs) ? 1 : 0,
  );
  const earned = earnedSkills.map(({ skill }) => skill);
  showForm({
    title: t("limitsOf", { name: displayName }),
    description: t("limitsHint"),
    initial: { concurrentMax, dailyMax, days: daysLeft, kept: earned },
    fields: [
      numberField("concurrentMax", t("concurrent"), 64),
      numberField("days", t("onboardingDays"), 365),
      numberField("dailyMax", t("daily"), 10_000),
      field("kept", t("earned"), {
        kind: "checks",
        options: earnedSkills.map((entry) => [entry.skill, skillText(entry)]),
        when: () => earned.length > 0,
      }),
    ],
    submit: ({ days, kept, ...limits }) =>
      connection
        .call("CoachingService/UpdateDevelopmentPlan", {
          ...limits,
          agent,
          requestId: newId(),
          onboardingDays: days === daysLeft ? undefined : days,
          withdrawSkills: earned.filter((skill) => !kept.includes(skill)),
        })
        .then(reload),
  });
}

/** @param {coaching.DevelopmentPlan} plan */
const isSet = (plan) =>
  Number(plan.concurrentMax + plan.dailyMax + Number(plan.onboardingUntilWallMs) + plan.earnedSkills.length > 0);

export function Limits() {
  const query = useQuery((signal) => connection.call("CoachingService/ListDevelopmentPlans", {}, { signal }), []);
  return html`<p class="soft intro">${t("limitsText")}</p>${whenLoaded(query, ({ plans }) =>
    list({
      label: t("limits"),
      rows: plans.toSorted((a, b) => isSet(b) - isSet(a)),
      name: (plan) => plan.displayName,
      columns: [
        [t("agent"), (plan) => plan.displayName],
        [t("concurrent"), ({ concurrentMax }) => (concurrentMax ? number(concurrentMax) : "")],
        [
          t("onboardingUntil"),
          ({ onboardingUntilWallMs }) => (Number(onboardingUntilWallMs) ? dateTime(onboardingUntilWallMs) : ""),
        ],
        [t("daily"), ({ dailyMax }) => (dailyMax ? number(dailyMax) : "")],
        [t("earned"), ({ earnedSkills }) => earnedSkills.map(skillText).join(", ")],
      ],
      actions: hasRole("ROLE_SUPERVISOR")
        ? (plan) => [{ label: t("editLimits"), icon: "pencil", onSelect: () => showEdit(plan, query.reload) }]
        : undefined,
      empty: { icon: "gauge", title: t("noAgents") },
    }),
  )}`;
}
