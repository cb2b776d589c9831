// Applies macros: to the open ticket from the composer and the palette, and to the selected tickets.

import { me } from "../app/session.js";
import { field } from "../components/draft.js";
import { showForm } from "../components/form-dialogs.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { t as common } from "../components/messages.js";
import { plain } from "../components/text.js";
import { toast, toastError } from "../components/toast.js";
import { ApiError } from "../lib/connect.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "../settings/rules/messages.js";
import { fillReply } from "../settings/rules/model.js";
import { actionName, actionTexts } from "../settings/rules/words.js";
import { excerpt } from "./agent/work.js";
import { macros } from "./catalog.js";
import { isColleaguesReply } from "./composer/crossing.js";
import { drained } from "./composer/outbox.js";
import { envelopeOf, offerUndo } from "./composer/undo.js";
import { useActions } from "./shortcuts.js";
import { leave, streamSequence } from "./ticket/actions.js";
import { changesSettled, write } from "./ticket/data.js";

/** @typedef {import("./ticket/page.js").Item} Item */
/** @typedef {(requestId: string, reply: string | undefined) => Promise<unknown>} Apply */

/** Shows what a macro does, and lets the user edit its reply. @param {tickets.Macro} macro @param {string} title @param {string} reply @param {Apply} apply */
function review(macro, title, reply, apply) {
  const requestId = newId();
  const others = actionTexts(macro.actions, true).filter((text) => text !== actionName("reply"));
  showForm({
    title,
    submitLabel: t(reply ? "sendAndApply" : "apply"),
    wide: !!reply,
    intro: html`<ul class="macro-actions">${others.map((text) => html`<li class="row">${icon("check", "s")}<span class="grow wrap">${plain(text)}</span></li>`)}</ul>`,
    initial: { reply },
    fields: reply
      ? [field("reply", actionName("reply"), { kind: "textarea", attributes: { required: true, rows: 8 } })]
      : [],
    submit: (values) => apply(requestId, values.reply),
  });
}

/** Offers to undo the mail that a macro has just sent. @param {tickets.Ticket} before The ticket before the macro. */
async function offerUndoOfMail({ ticketId, lastSequence }) {
  // The macro can have moved the ticket out of the user's sight.
  const page = await connection.call("TicketService/GetTicket", { ticketId }).catch(() => undefined);
  const entry = page?.entries.findLast(
    ({ sequence, actor, mail }) => sequence > lastSequence && actor === me().name && mail,
  );
  if (entry?.mail) offerUndo(ticketId, entry, { text: entry.text, files: [], envelope: envelopeOf(entry.mail) });
}

/** A macro without a reply is applied at once. @param {tickets.Macro} macro @param {Item} item @param {tickets.Ticket} ticket */
function applyToOpen(macro, item, ticket) {
  const { ticketId, lastSequence: seenSequence } = ticket;
  const target = { ticketId, seenSequence, seenConversationSequence: streamSequence(item) };
  const { changes, snoozeMinutes, reply = "" } = macro.actions ?? {};
  /** @param {string} requestId @param {string | undefined} edited */
  async function apply(requestId, edited) {
    await Promise.all([drained(item.work?.id ?? ""), drained(ticketId), changesSettled()]);
    const request = { requestId, macroId: macro.macroId, tickets: [target], reply: edited };
    const { tickets: applied, failures } = await write("RuleService/ApplyMacro", request);
    if (failures[0]?.reason === "ALREADY_ANSWERED") {
      // The dialog covers the timeline, so it quotes the reply. Submitting it again then sends.
      const { entries } = await connection.call("TicketService/GetTicket", { ticketId });
      const answer = entries.findLast((entry) => entry.sequence > target.seenSequence && isColleaguesReply(entry));
      if (answer) {
        target.seenSequence = answer.sequence;
        throw new ApiError({ message: `${common("errorAnswered")} “${excerpt(answer.text, 400)}”` });
      }
    }
    if (failures[0]) throw new ApiError(failures[0]);
    if (edited) void offerUndoOfMail(ticket);
    if (snoozeMinutes || /_(PENDING|RESOLVED)$/.test(changes?.status ?? "")) leave(item, applied[0]);
    else toast(t("applied", { name: macro.name }));
  }
  if (!reply) return void apply(newId(), undefined).catch(toastError);
  const values = { "customer.name": ticket.customerName, "agent.name": me().displayName, "ticket.id": ticketId };
  const actions = macro.actions && { ...macro.actions, note: fillReply(macro.actions.note, values) };
  review({ ...macro, actions }, macro.name, fillReply(reply, values), apply);
}

/** Returns the macros that a ticket meets the conditions of. @param {tickets.Ticket} ticket */
function useMacros({ ticketId, revision }) {
  const all = macros.value;
  const isGeneral = (/** @type {tickets.Macro} */ { conditions }) => !conditions?.all.length && !conditions?.any.length;
  const matching = useQuery(
    async (signal) =>
      all.every(isGeneral) ? undefined : connection.call("RuleService/ListMacros", { ticketId }, { signal }),
    [ticketId, revision, all.map(({ conditions }) => conditions)],
  );
  const isMatching = (/** @type {tickets.Macro} */ { macroId }) =>
    matching.data?.macros.some((other) => other.macroId === macroId);
  return all.filter((macro) => isGeneral(macro) || isMatching(macro));
}

/** The composer's menu of macros, which also offers them in the palette. @param {{item: Item, ticket: tickets.Ticket}} props */
export function MacroMenu({ item, ticket }) {
  const items = useMacros(ticket).map((macro) => ({
    label: macro.name,
    onSelect: () => applyToOpen(macro, item, ticket),
  }));
  useActions(items.map((entry) => ({ ...entry, label: t("macroNamed", { name: entry.label }) })));
  if (items.length === 0) return null;
  return html`<${Menu} class="btn small ghost" label=${t("macros")} items=${items}>${icon("wand-sparkles")}<span class="label">${t("macros")}</span><//>`;
}

/** The same for the selected tickets. @param {{chosen: tickets.Ticket[], onApplied: (outcome: tickets.BulkUpdateTicketsResponse) => void}} props */
export function BulkMacroMenu({ chosen, onApplied }) {
  /** @param {tickets.Macro} macro */
  function ask(macro) {
    const title = t("applyToSelected", { name: macro.name, selected: chosen.length });
    const targets = chosen.map(({ ticketId, lastSequence }) => ({ ticketId, seenSequence: lastSequence }));
    review(macro, title, macro.actions?.reply ?? "", async (requestId, reply) => {
      const outcome = await write("RuleService/ApplyMacro", {
        requestId,
        macroId: macro.macroId,
        tickets: targets,
        reply,
      });
      onApplied({ updated: outcome.tickets.length, failures: outcome.failures });
    });
  }
  const items = macros.value.map((macro) => ({ label: macro.name, onSelect: () => ask(macro) }));
  useActions(
    items.map((entry) => ({ ...entry, label: t("applyToSelected", { name: entry.label, selected: chosen.length }) })),
  );
  if (items.length === 0) return null;
  return html`<${Menu} class="btn small square ghost" label=${t("macrosForSelected")} items=${items}>${icon("wand-sparkles")}<//>`;
}
