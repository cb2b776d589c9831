// One update for all selected tickets, and the report of those that it did not change.

import { me } from "../app/session.js";
import { Dialog } from "../components/dialog.js";
import { field } from "../components/draft.js";
import { showDialog, showForm } from "../components/form-dialogs.js";
import { errorText } from "../components/states.js";
import { plain } from "../components/text.js";
import { toast, toastError } from "../components/toast.js";
import { ApiError } from "../lib/connect.js";
import { useAction } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { write } from "./data.js";
import { changeFields } from "./fields.js";
import { t } from "./messages.js";
import { problemOptions } from "./related.js";

/** @typedef {Input<{changes: tickets.TicketChanges, comment: tickets.NewComment}>} Update */

/** @param {tickets.Ticket[]} chosen @param {tickets.BulkUpdateTicketsResponse} outcome */
function showFailures(chosen, { updated, failures }) {
  showDialog(
    (
      onClose,
    ) => html`<${Dialog} title=${t("bulkFailed", { count: failures.length })} description=${t("bulkUpdated", { count: updated })}
      onClose=${onClose}>
      ${failures.map(
        (failure) => html`<div class="wrap">
          <b>${failure.ticketId} · ${plain(chosen.find(({ ticketId }) => ticketId === failure.ticketId)?.subject ?? "")}</b>
          <p class="soft">${failure.reason === "CONFLICT" ? t("bulkConflict") : errorText(new ApiError(failure))}</p>
        </div>`,
      )}
    <//>`,
  );
}

/** `onDone` receives the IDs of the tickets that were not changed. @param {{chosen: tickets.Ticket[], onDone: (failed: string[]) => void}} props */
export function BulkActions({ chosen, onDone }) {
  const action = useAction();
  /** @param {Update} update */
  async function apply({ changes, comment }) {
    if (!changes && !comment?.text) throw new ApiError({ message: t("nothingToChange") });
    const revisions = chosen.map(({ ticketId, revision }) => ({ ticketId, revision }));
    const outcome = await write("TicketService/BulkUpdateTickets", {
      tickets: revisions,
      changes,
      comment: comment?.text ? comment : undefined,
    });
    onDone(outcome.failures.map(({ ticketId }) => ticketId));
    if (outcome.failures.length > 0) showFailures(chosen, outcome);
    else toast(t("bulkUpdated", { count: outcome.updated }));
  }
  async function edit() {
    const options = [/** @type {[string, string]} */ (["", t("unchanged")]), ...(await problemOptions())];
    showForm({
      title: t("bulkEdit", { count: chosen.length }),
      wide: true,
      initial: /** @type {Update} */ ({}),
      submit: apply,
      fields: [
        ...Object.values(changeFields(t("unchanged"))),
        field("changes.problemId", t("problem"), { options }),
        field("comment.text", t("comment"), { kind: "textarea" }),
        field("comment.public", t("sendToCustomers"), { kind: "flag" }),
      ],
    });
  }
  /** @param {() => Promise<unknown>} step */
  const run = (step) => () => action.run(() => step().catch(toastError));
  return html`<span class="soft" role="status">${t("selectedCount", { count: chosen.length })}</span>
    <button type="button" class="btn" onClick=${run(() => apply({ changes: { assignee: me().name } }))}>${t("assignToMe")}</button>
    <button type="button" class="btn primary" aria-busy=${action.busy} onClick=${run(edit)}>${t("editSelected")}</button>`;
}
