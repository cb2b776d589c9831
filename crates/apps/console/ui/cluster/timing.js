// The controls for a single node's clock and for the cluster's timing profile.

import { Dialog } from "../components/dialog.js";
import { Field } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { refresh } from "./status.js";

/** @typedef {import("./health.js").Status} Status */

const PROFILES = /** @type {const} */ ([
  ["dedicated", "profileDedicated"],
  ["lan", "profileLan"],
  ["regional", "profileRegional"],
  ["global", "profileGlobal"],
]);

/** Asks whether the machine's clock is right, while a node holds deletion after a jump. @param {{status: Status}} props */
export function ClockBanner({ status }) {
  const [isAsking, setAsking] = useState(false);
  const node = status.nodes.find((node) => Number(node.unconfirmedWallMs) > 0);
  if (!node) return null;
  const request = { node: node.node };
  async function confirm() {
    const { wallMs } = await connection.call("ClusterService/ConfirmClock", request);
    toast(t("clockConfirmed", { time: dateTime(wallMs, { year: "numeric" }) }));
    refresh();
  }
  const machineTime = dateTime(node.unconfirmedWallMs, { year: "numeric", timeZoneName: "short" });
  return html`<div class="banner warn">
      ${icon("triangle-alert")}<p class="grow wrap">${t("clockJumped", { time: machineTime })}</p>
      <button type="button" class="btn small" onClick=${() => setAsking(true)}>${t("confirmClock")}</button>
    </div>
    ${
      isAsking &&
      html`<${Dialog} title=${t("confirmClockTitle", { time: machineTime })} description=${t("confirmClockText")}
        submitLabel=${t("confirmClock")} danger onSubmit=${confirm} onClose=${() => setAsking(false)} />`
    }`;
}

/** @param {{status: Status}} props */
export function ChangeProfile({ status }) {
  const [requestId, setRequestId] = useState("");
  /** @param {Record<string, string>} values */
  async function change({ profile }) {
    await connection.call("ClusterService/SetTimingProfile", { requestId, profile });
    toast(t("profileChanged"));
    refresh();
  }
  return html`<button type="button" class="btn small end" onClick=${() => setRequestId(newId())}>${t("changeProfile")}</button>
    ${
      requestId &&
      html`<${Dialog} title=${t("changeProfile")} description=${t("changeProfileText")} submitLabel=${t("changeProfile")}
        onSubmit=${change} onClose=${() => setRequestId("")}>
        <${Field} as="select" label=${t("profile")} name="profile">
          ${PROFILES.map(([name, text]) => html`<option value=${name} defaultSelected=${name === status.profile}>${name}: ${t(text)}</option>`)}
        <//>
      <//>`
    }`;
}
