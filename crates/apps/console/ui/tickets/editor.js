// The user's unsaved changes to a ticket.
//
// Invariant: changes are sent with the revision at which the user began them, although the page keeps loading newer
// ones. Another person's edit in between is therefore reported, and never overwritten unseen.

import { field, useDraft } from "../components/draft.js";
import { ApiError } from "../lib/connect.js";
import { connection } from "../lib/connection.js";
import { useRef, useState } from "../lib/preact.js";
import { write } from "./data.js";
import {
  REQUIRED,
  customFields,
  enumOptions,
  optionsIn,
  priorityOptions,
  splitList,
  staffOptions,
  statusOptions,
} from "./fields.js";
import { t } from "./messages.js";

/** @typedef {tickets.GetTicketResponse & {ticket: tickets.Ticket}} Page */
/** @typedef {{requestId?: string, comment?: Input<tickets.NewComment>, status?: tickets.TicketStatus}} Update */

/** @param {tickets.Ticket} ticket */
function propertyFields({ status, tags, problem }) {
  const statuses = [...enumOptions("TICKET_STATUS", status === "TICKET_STATUS_NEW" ? ["NEW"] : []), ...statusOptions()];
  return [
    field("subject", t("subject"), { attributes: { ...REQUIRED, maxlength: 256, dir: "auto", "data-wide": "" } }),
    field("status", t("status"), { options: statuses }),
    field("priority", t("priority"), { options: priorityOptions() }),
    field("type", t("type"), { options: optionsIn("types") }),
    field("department", t("department"), { options: optionsIn("departments") }),
    field("assignee", t("assignee"), { options: [["", t("unassigned")], ...staffOptions()] }),
    field("customerLevel", t("customerLevel"), { when: () => !problem, attributes: { maxlength: 128 } }),
    field("tags", t("tags"), {
      read: () => tags.join(", "),
      attributes: { placeholder: t("commas"), "data-wide": "" },
    }),
    ...customFields(["fields"]),
  ];
}

/** @param {import("../components/draft.js").Change[]} edits @param {string[]} tags The tags that the user started from. */
function toChanges(edits, tags) {
  /** @type {Input<tickets.TicketChanges>} */
  const changes = {};
  for (const {
    path: [name = "", key = ""],
    value = "",
  } of edits) {
    if (name === "fields") changes.fields = { ...changes.fields, [key]: String(value) };
    else if (name !== "tags") Object.assign(changes, { [name]: value });
    else {
      const wanted = splitList(String(value).toLowerCase());
      changes.addTags = wanted.filter((tag) => !tags.includes(tag));
      changes.removeTags = tags.filter((tag) => !wanted.includes(tag));
    }
  }
  return changes;
}

/** @param {Page} page */
export function useEditor(page) {
  const { ticketId } = page.ticket;
  const fields = propertyFields(page.ticket);
  const draft = useDraft(page.ticket, fields);
  /** The history entries that made the last update fail. */
  const [conflict, setConflict] = useState(/** @type {tickets.TicketEntry[] | undefined} */ (undefined));
  const base = useRef(page);
  const tagsBefore = useRef(page.ticket.tags);
  if (draft.changes.length === 0 && Number(page.ticket.revision) >= Number(base.current.ticket.revision))
    base.current = page;
  if (!draft.changes.some(({ path }) => path[0] === "tags")) tagsBefore.current = page.ticket.tags;

  /** Saves the changes together with `update`. Returns false after a conflict, which keeps them. @param {Update} [update] */
  async function save({ status, ...update } = {}) {
    const changes =
      status || draft.changes.length > 0
        ? { ...toChanges(draft.changes, tagsBefore.current), ...(status && { status }) }
        : undefined;
    const {
      ticket: { revision },
      entries,
    } = base.current;
    try {
      const { ticket } = await write("TicketService/UpdateTicket", { ticketId, revision, changes, ...update });
      if (ticket) base.current = { ...base.current, ticket };
    } catch (error) {
      if (!(error instanceof ApiError && error.reason === "CONFLICT")) throw error;
      base.current = /** @type {Page} */ (await connection.call("TicketService/GetTicket", { ticketId }));
      setConflict(
        base.current.entries.filter(
          (entry) => entry.sequence > (entries.at(-1)?.sequence ?? 0) && entry.changes.length > 0,
        ),
      );
      return false;
    }
    if (changes) draft.reset();
    setConflict(undefined);
    return true;
  }
  function discard() {
    draft.reset();
    setConflict(undefined);
  }
  return { fields, draft, conflict, save, discard };
}

/** @typedef {ReturnType<typeof useEditor>} Editor */
