// The dialog in which staff say until when they are away. Supervisors can do that for a colleague.

import { hasRole, me } from "../../app/session.js";
import { Dialog } from "../../components/dialog.js";
import { Field, Select } from "../../components/forms/field.js";
import { showDialog } from "../../components/forms/form-dialogs.js";
import { toast, toastError } from "../../components/toast.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { html, useState } from "../../lib/preact.js";
import { catalog, refreshCatalog, write } from "./data.js";
import { staffOptions } from "./fields.js";
import { t } from "./messages.js";

/** Says until when a user is away, or returns an empty text. @param {string} name */
export function absenceText(name) {
  const untilMs = Number(catalog.value?.staff.find(({ user }) => user === name)?.awayUntilWallMs ?? 0);
  return untilMs > connection.now() ? t("awayUntilTime", { time: dateTime(untilMs) }) : "";
}

/** @param {string} user @param {number} awayUntilWallMs */
async function setAbsence(user, awayUntilWallMs) {
  await write("TicketService/SetAbsence", { user, awayUntilWallMs });
  await refreshCatalog();
}

/** @param {string} user */
export const endAbsence = (user) => setAbsence(user, 0).catch(toastError);

/** @param {{onClose: () => void}} props */
function AbsenceDialog({ onClose }) {
  const [user, setUser] = useState(me().name);
  const current = absenceText(user);
  /** @param {Record<string, string>} values */
  async function submit({ until = "" }) {
    const untilMs = Date.parse(until);
    if (!(untilMs > connection.now())) throw new ApiError({ message: t("timeInPast") });
    await setAbsence(user, untilMs);
    toast(t("awayUntilTime", { time: dateTime(untilMs) }));
  }
  return html`<${Dialog} title=${t("absence")} description=${t("absenceText")} onSubmit=${submit} onClose=${onClose}>
    ${hasRole("ROLE_SUPERVISOR") && html`<${Select} label=${t("absentPerson")} value=${user} options=${staffOptions()} onChange=${setUser} />`}
    ${
      current &&
      html`<div class="banner warn"><p class="grow wrap">${current}</p>
        <button type="button" class="btn small" onClick=${() => endAbsence(user)}>${t("endAbsence")}</button></div>`
    }
    <${Field} label=${t("awayUntil")} hint=${Intl.DateTimeFormat().resolvedOptions().timeZone} name="until" type="datetime-local" required />
  <//>`;
}

export function askForAbsence() {
  refreshCatalog().then(() => showDialog((onClose) => html`<${AbsenceDialog} onClose=${onClose} />`), toastError);
}
