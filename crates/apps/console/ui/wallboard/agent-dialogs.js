// A supervisor's actions on an agent. Each names its effect, and asks for a reason for the audit log.

import { Dialog, ReasonField } from "../components/dialog.js";
import { Field, Select } from "../components/forms/field.js";
import { toast } from "../components/toast.js";
import { choiceLabel } from "../inbox/catalog.js";
import { connection, newId } from "../lib/api/connection.js";
import { skillName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { nameOf } from "./agent-state.js";
import { t } from "./messages.js";

/** @typedef {{agent: api.AgentSummary, agents: api.AgentSummary[], reasons: desk.Choice[], onClose: () => void}} Props */

/** The value of the ready status in the form. It is not a valid reason code. */
const READY = "READY";

/** Returns the text of a not-ready reason. @param {string} code @param {desk.Choice[]} reasons */
export function reasonLabel(code, reasons) {
  return choiceLabel(reasons.find((choice) => choice.code === code) ?? { code, label: "" });
}

/** @param {Props} props */
export function StatusDialog({ agent, reasons, onClose }) {
  const name = nameOf(agent);
  const canSetReady = !agent.status?.ready && agent.statusSetBy !== "";
  /** @param {Record<string, string>} values */
  async function submit({ status, reason }) {
    const request = {
      requestId: newId(),
      agent: agent.agent,
      reason,
      status: status === READY ? { ready: true } : { reason: status },
    };
    await connection.call("SupervisorService/SetAgentStatus", request);
    toast(t("statusChanged", { name }));
  }
  const hint = !agent.status?.ready && !canSetReady ? t("ownStatus") : undefined;
  return html`<${Dialog} title=${t("statusTitle", { name })} description=${t("statusText")} submitLabel=${t("changeStatus")} onSubmit=${submit} onClose=${onClose}>
    <${Field} as="select" label=${t("newStatus")} name="status" hint=${hint}>
      ${canSetReady && html`<option value=${READY}>${t("ready")}</option>`}
      ${reasons.map((choice) => html`<option value=${choice.code}>${t("notReadyBecause", { reason: choiceLabel(choice) })}</option>`)}
      <option value="">${t("notReady")}</option>
    <//>
    <${ReasonField} />
  <//>`;
}

/** Offers every skill that one of the supervised agents has. @param {Props} props */
export function SkillsDialog({ agent, agents, onClose }) {
  const name = nameOf(agent);
  const [known] = useState(() => [...new Set(agents.flatMap((each) => Object.keys(each.skills)))].sort());
  const [chosen, setChosen] = useState(/** @type {Map<string, number>} */ (new Map()));
  const current = new Map(Object.entries(agent.skills));
  const changes = [...chosen].filter(([skill, level]) => level !== (current.get(skill) ?? 0));
  /** @param {Record<string, string>} values */
  async function submit({ reason }) {
    await connection.call("SupervisorService/ReassignAgent", {
      requestId: newId(),
      agent: agent.agent,
      reason,
      skills: Object.fromEntries(changes),
    });
    toast(t("skillsChanged", { name }));
  }
  const levels = [0, 1, 2, 3, 4, 5].map((level) => [String(level), level ? t("skillLevel", { level }) : t("noSkill")]);
  /** @param {string} skill */
  const field = (skill) =>
    html`<${Select} key=${skill} label=${skillName(skill)} value=${String(chosen.get(skill) ?? current.get(skill) ?? 0)} options=${levels}
      onChange=${(level) => setChosen(new Map(chosen).set(skill, Number(level)))} />`;
  return html`<${Dialog} title=${t("skillsTitle", { name })} description=${t("skillsText")} submitLabel=${t("changeSkills")}
    disabled=${changes.length === 0} onSubmit=${submit} onClose=${onClose}>
    <div class="wallboard-fields">${known.map(field)}</div>
    <${ReasonField} />
  <//>`;
}

/** @param {Props} props */
export function SignOutDialog({ agent, onClose }) {
  const name = nameOf(agent);
  /** @param {Record<string, string>} values */
  async function submit({ reason }) {
    await connection.call("SupervisorService/SignOutAgent", { requestId: newId(), agent: agent.agent, reason });
    toast(t("signedOut", { name }));
  }
  const description = t(agent.conversations > 0 ? "signOutBusyText" : "signOutText");
  return html`<${Dialog} danger title=${t("signOutTitle", { name })} description=${description} submitLabel=${t("signOut")} onSubmit=${submit} onClose=${onClose}>
    <${ReasonField} />
  <//>`;
}
