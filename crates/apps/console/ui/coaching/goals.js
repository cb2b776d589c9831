// The scorecard's measures, and the admin's form for their weights and targets.

import { field } from "../components/forms/draft.js";
import { RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

export const MEASURES = /** @type {const} */ (["replyTime", "handleTime", "fcr", "csat", "quality", "adherence"]);
/** @typedef {typeof MEASURES[number]} Measure */

/** Returns true for a measure in seconds. The others are in percent. @param {Measure} measure */
export const isTime = (measure) => measure === "replyTime" || measure === "handleTime";

/** Returns a required field for a number. @param {string} path @param {string} label @param {number} max @param {object} [attributes] */
export function numberField(path, label, max, attributes = {}) {
  return field(path, label, { kind: "number", attributes: { min: 0, max, required: true, ...attributes } });
}

function groups() {
  const goals = MEASURES.flatMap((measure) => [
    numberField(`${measure}.weight`, t("weightOf", { measure: t(measure) }), 100),
    numberField(
      `${measure}.target`,
      t("targetOf", { measure: t(measure), unit: isTime(measure) ? "s" : "%" }),
      isTime(measure) ? 86_400 : 100,
      { step: "any" },
    ),
  ]);
  return [
    { title: t("goals"), text: t("goalsText"), fields: goals },
    {
      title: t("board"),
      text: t("boardText"),
      fields: [
        numberField("boardPlaces", t("boardPlaces"), 100),
        numberField("rankedFromHandled", t("rankedFrom"), 100_000),
        field("timeZone", t("timeZone"), { attributes: { required: true } }),
      ],
    },
  ];
}

export function Goals() {
  const load = () => connection.call("CoachingService/GetCoachingSettings", {});
  /** @param {coaching.CoachingSettings} settings @param {Int64} revision */
  const save = (settings, revision) =>
    connection.call("CoachingService/SetCoachingSettings", { requestId: newId(), settings, revision });
  return whenLoaded(
    useQuery(load, []),
    (initial) => html`<${RevisionForm} initial=${initial} load=${load} save=${save} groups=${groups()} />`,
  );
}
