// Runs a procedure for the open ticket, in four dialogs: the choice, its values, their review and the result.

import { Dialog } from "../components/dialog.js";
import { field, named } from "../components/forms/draft.js";
import { Checkbox } from "../components/forms/field.js";
import { Copyable, showDialog, showForm } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { t as common } from "../components/messages.js";
import { Empty, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { readable } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t } from "../settings/bots/messages.js";
import { titleOf } from "../settings/bots/words.js";

/** @typedef {{ticketId: string} | {conversationId: string}} Target */
/** @typedef {{target: Target, procedure: bots.RunnableProcedure, values: Record<string, string>}} Run */

/** The server waits 8 s for the result. */
const RUN_TIMEOUT_MS = 15_000;

/** @type {Partial<Record<bots.FieldFormat, string>>} */
const INPUT_TYPES = { FIELD_FORMAT_EMAIL: "email", FIELD_FORMAT_PHONE: "tel" };

/** @type {Partial<Record<bots.RunState, [tone: string, icon: import("../components/icon.js").IconName]>>} */
const LOOKS = { RUN_STATE_SUCCEEDED: ["ok", "circle-check"], RUN_STATE_FAILED: ["bad", "circle-x"] };

/** @param {bots.BotField} botField */
const labelOf = ({ name, label }) => label || readable(name);

/** @param {bots.RunnableProcedure} procedure */
function formFields({ fields }) {
  return fields.map((botField) =>
    field([botField.name], labelOf(botField), {
      options: botField.format === "FIELD_FORMAT_CHOICE" ? named(["", ...botField.choices]) : undefined,
      attributes: { required: true, maxlength: 500, dir: "auto", type: INPUT_TYPES[botField.format] },
    }),
  );
}

/** @param {string} title @param {bots.RunProcedureResponse} result @param {() => Promise<unknown>} repeat Asks for the same run again. */
function showResult(title, { state, reply, problem }, repeat) {
  const known = state === "RUN_STATE_UNSPECIFIED" ? "RUN_STATE_UNKNOWN" : state;
  const [tone, symbol] = LOOKS[known] ?? ["warn", "triangle-alert"];
  showDialog(
    (onClose) => html`<${Dialog} title=${title} submitLabel=${t("checkAgain")}
      onSubmit=${known === "RUN_STATE_RUNNING" ? repeat : undefined} onClose=${onClose}>
      <div class="banner ${tone}" role="alert">${icon(symbol)}<div class="grow wrap">
        <p>${t(known)}</p>
        ${problem && html`<details class="sm"><summary>${common("technicalDetails")}</summary><p lang="en">${problem}</p></details>`}
      </div></div>
      ${reply && html`<p class="soft">${t("replyNotSent")}</p><div class="run-reply"><${Copyable} label=${t("suggestedReply")} text=${reply} /></div>`}
    <//>`,
  );
}

/** Shows the exact values. Submitting the dialog again asks for the same run, so a retry has no second effect. @param {Run} run */
function review(run) {
  const { target, procedure, values } = run;
  const title = titleOf(procedure);
  const request = { requestId: newId(), ...target, name: procedure.name, values, vouched: procedure.needsVouching };
  async function submit() {
    const result = await connection.call("ProcedureService/RunProcedure", request, { timeoutMs: RUN_TIMEOUT_MS });
    showResult(title, result, submit);
  }
  showDialog(
    (onClose) => html`<${Dialog} title=${title} description=${t(procedure.changes ? "reviewChange" : "reviewLookup")}
      submitLabel=${t("run")} fields=${formFields(procedure)} onSubmit=${submit} onClose=${onClose}>
      ${
        procedure.fields.length > 0 &&
        html`<dl class="facts">${procedure.fields.map(
          (botField) =>
            html`<dt>${plain(labelOf(botField))}</dt><dd class="medium wrap">${plain(values[botField.name] ?? "")}</dd>`,
        )}</dl>
        <div><button type="button" class="btn small" onClick=${() => askForValues(run)}>${icon("pencil")}${t("changeValues")}</button></div>`
      }
      ${procedure.lastOutcomeUnknown && html`<div class="banner warn">${icon("triangle-alert")}<p>${t("RUN_STATE_UNKNOWN")}</p></div>`}
      ${
        procedure.needsVouching &&
        html`<div class="banner warn">${icon("shield-alert")}<p>${t("notVerified")}</p></div><${Checkbox} required label=${t("vouch")} />`
      }
    <//>`,
  );
}

/** @param {Run} run */
function askForValues(run) {
  const { procedure } = run;
  if (procedure.fields.length === 0) return review(run);
  showForm({
    title: titleOf(procedure),
    description: procedure.description,
    submitLabel: t("review"),
    initial: run.values,
    fields: formFields(procedure),
    submit: async (values) => review({ ...run, values }),
  });
}

/** @param {bots.RunnableProcedure} procedure */
const isBarred = ({ needsVouching, mayVouch }) => needsVouching && !mayVouch;

/** @param {{target: Target, onClose: () => void}} props */
function ChoiceDialog({ target, onClose }) {
  const query = useQuery(
    (signal) => connection.call("ProcedureService/ListRunnableProcedures", target, { signal }),
    [target],
  );
  /** @param {bots.RunnableProcedure} procedure */
  const option = (procedure) => html`<li key=${procedure.name}>
    <button type="button" disabled=${isBarred(procedure)} onClick=${() => askForValues({ target, procedure, values: { ...procedure.collectedValues } })}>
      <strong>${plain(titleOf(procedure))}</strong><span class="muted sm">${isBarred(procedure) ? t("mayNotVouch") : plain(procedure.description)}</span>
    </button>
  </li>`;
  return html`<${Dialog} title=${t("runProcedure")} onClose=${onClose}>
    ${whenLoaded(query, ({ procedures, awaitsCustomer }) =>
      procedures.length > 0
        ? html`<ul class="procedure-choices">${procedures.map(option)}</ul>`
        : html`<${Empty} icon="list-checks" title=${t(awaitsCustomer ? "awaitsCustomer" : "noProcedures")}
          text=${t(awaitsCustomer ? "awaitsCustomerText" : "noProceduresText")} />`,
    )}
  <//>`;
}

/** Returns the action for an item that has a customer. @param {import("./ticket/page.js").Item} item @returns {import("./shortcuts.js").Action | false} */
export function procedureAction({ ticket, work }) {
  const target = ticket ? { ticketId: ticket.ticketId } : work && { conversationId: work.id };
  if (!target || ticket?.internal || ticket?.problem || ticket?.spam) return false;
  const onSelect = () => showDialog((onClose) => html`<${ChoiceDialog} target=${target} onClose=${onClose} />`);
  return { label: t("runProcedure"), icon: "list-checks", onSelect };
}
