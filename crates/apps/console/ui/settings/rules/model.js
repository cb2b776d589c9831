// Converts the actions of a rule or a macro to the rows of their form, and back.

/** The value of each chosen action, by its kind. That of a custom field has the kind `fields.KEY`. @typedef {Record<string, string | string[]>} ActionRows */

/** These stand for a choice that is no user name, which never contains a space. */
export const NO_ASSIGNEE = "no assignee";
export const THE_ASSIGNEE = "the assignee";
export const THE_CALLER = "the caller";
export const FIELD_PREFIX = "fields.";

/** Splits a list that is separated by commas or line breaks. @param {string} text */
export function splitValues(text) {
  const values = text.split(/[,，、\n]/).map((value) => value.trim());
  return [...new Set(values.filter(Boolean))];
}

/** @param {Input<tickets.RuleActions> | undefined} actions @returns {ActionRows} */
export function toRows(actions = {}) {
  const { changes = {} } = actions;
  const specified = (value = "") => (value.endsWith("_UNSPECIFIED") ? "" : value);
  const assignee = changes.assignee === "" ? NO_ASSIGNEE : changes.assignee;
  const notify = [...(actions.notifyAssignee ? [THE_ASSIGNEE] : []), ...(actions.notify ?? [])];
  const values = Object.entries({
    reply: actions.reply,
    note: actions.note,
    assignee: actions.assignToCaller ? THE_CALLER : assignee,
    queue: changes.queue,
    priority: specified(changes.priority),
    type: changes.type,
    addTags: changes.addTags?.join(", "),
    removeTags: changes.removeTags?.join(", "),
    subject: changes.subject,
    status: specified(changes.status),
    snooze: actions.snoozeMinutes ? String(actions.snoozeMinutes) : "",
    keepOpen: actions.keepOpen ? "true" : "",
    notify,
    webhook: actions.webhookId,
  }).filter(([, value]) => value?.length);
  // An empty value clears these.
  const level = changes.customerLevel === undefined ? [] : [["level", changes.customerLevel]];
  const fields = Object.entries(changes.fields ?? {}).map(([key, value]) => [FIELD_PREFIX + key, value]);
  return Object.fromEntries([...values, ...level, ...fields]);
}

/** @param {ActionRows} rows @returns {Input<tickets.RuleActions>} */
export function toActions(rows) {
  const text = (/** @type {string} */ kind) => (kind in rows ? String(rows[kind]).trim() : undefined);
  const assignee = text("assignee");
  const notify = [rows.notify ?? []].flat();
  const fields = Object.keys(rows).filter((kind) => kind.startsWith(FIELD_PREFIX));
  return {
    reply: text("reply"),
    note: text("note"),
    snoozeMinutes: Number(text("snooze") ?? 0),
    keepOpen: "keepOpen" in rows,
    notify: notify.filter((user) => user !== THE_ASSIGNEE),
    notifyAssignee: notify.includes(THE_ASSIGNEE),
    assignToCaller: assignee === THE_CALLER,
    webhookId: text("webhook"),
    changes: {
      assignee: assignee === THE_CALLER ? undefined : assignee === NO_ASSIGNEE ? "" : assignee,
      queue: text("queue"),
      priority: /** @type {api.Priority | undefined} */ (text("priority")),
      type: text("type"),
      addTags: splitValues(text("addTags") ?? ""),
      removeTags: splitValues(text("removeTags") ?? ""),
      subject: text("subject"),
      customerLevel: text("level"),
      status: /** @type {tickets.TicketStatus | undefined} */ (text("status")),
      fields: Object.fromEntries(fields.map((kind) => [kind.slice(FIELD_PREFIX.length), text(kind) ?? ""])),
    },
  };
}

/** Replaces the variables of a reply as the cluster does. @param {string} text @param {Record<string, string>} values */
export function fillReply(text, values) {
  return text.replace(/( *)\{\{\s*([\w.]+)\s*\}\}/g, (whole, spaces, name) =>
    Object.hasOwn(values, name) ? (values[name] ? spaces + values[name] : "") : whole,
  );
}
