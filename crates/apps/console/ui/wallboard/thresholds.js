// The dialog in which a supervisor sets the alert thresholds.

import { Dialog } from "../components/dialog.js";
import { Field } from "../components/forms/field.js";
import { whenLoaded } from "../components/states.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t } from "./messages.js";

const WAIT_SECONDS_MAX = LIMITS["wallboard.Thresholds.longest_wait_ms.max"] / 1000;
/** The form's fields. The API's value is `scale` times the one in the form, and `max` is in the form's unit. */
const FIELDS = /** @type {const} */ ([
  { name: "longestWaitMs", label: "limitLongestWait", scale: 1000, max: WAIT_SECONDS_MAX },
  {
    name: "driftHorizonMs",
    label: "limitDrift",
    hint: "limitDriftHint",
    scale: 1000,
    max: LIMITS["wallboard.Thresholds.drift_horizon_ms.max"] / 1000,
  },
  { name: "waiting", label: "limitWaiting", scale: 1, max: LIMITS["wallboard.Thresholds.waiting.max"] },
  { name: "asaMs", label: "limitAsa", scale: 1000, max: WAIT_SECONDS_MAX },
  { name: "serviceLevelBasisPoints", label: "limitServiceLevel", hint: "limitServiceLevelHint", scale: 100, max: 100 },
  { name: "abandonmentBasisPoints", label: "limitAbandonment", scale: 100, max: 100 },
  { name: "occupancyBasisPoints", label: "limitOccupancy", scale: 100, max: 100 },
  { name: "csatBasisPoints", label: "limitCsat", scale: 100, max: 100 },
  {
    name: "sampleSize",
    label: "limitSampleSize",
    hint: "limitSampleSizeHint",
    scale: 1,
    max: LIMITS["wallboard.Thresholds.sample_size.max"],
  },
]);

/** @param {wallboard.GetThresholdsResponse} response */
function fields({ thresholds }) {
  return html`<div class="wallboard-fields">
    ${FIELDS.map(
      (
        field,
      ) => html`<${Field} key=${field.name} label=${t(field.label)} hint=${"hint" in field ? t(field.hint) : undefined}
        name=${field.name} type="number" required min="0" max=${field.max} step=${field.scale === 1 ? 1 : "any"}
        defaultValue=${String(Number(thresholds?.[field.name]) / field.scale)} />`,
    )}
  </div>`;
}

/** @param {{onClose: () => void}} props */
export function ThresholdsDialog({ onClose }) {
  const current = useQuery((signal) => connection.call("WallboardService/GetThresholds", {}, { signal }), []);
  /** @param {Record<string, string>} values */
  async function submit(values) {
    const thresholds = Object.fromEntries(
      FIELDS.map(({ name, scale }) => [name, Math.round(Number(values[name]) * scale)]),
    );
    await connection.call("WallboardService/SetThresholds", {
      requestId: newId(),
      thresholds,
      revision: current.data?.revision,
    });
    toast(t("thresholdsSaved"));
  }
  return html`<${Dialog} wide title=${t("thresholdsTitle")} description=${t("thresholdsText")} disabled=${!current.data} onSubmit=${submit} onClose=${onClose}>
    ${whenLoaded(current, fields)}
  <//>`;
}
