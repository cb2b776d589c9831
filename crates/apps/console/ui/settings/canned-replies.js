// Personal and shared canned replies.

import { hasRole } from "../app/session.js";
import { field } from "../components/draft.js";
import { confirmAction, showForm } from "../components/form-dialogs.js";
import { badge, list } from "../components/list.js";
import { t as common } from "../components/messages.js";
import { AddButton, Page } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { ApiError } from "../lib/connect.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { variableList } from "../lib/lists.js";
import { html } from "../lib/preact.js";
import { LISTS } from "../lib/server.js";
import { t } from "./messages.js";

const VARIABLES = variableList([...LISTS["desk.VARIABLES"], "attribute.NAME"]);

const loadReplies = async () => (await connection.call("DeskService/ListCannedReplies", {})).replies;

/**
 * Edits a reply, or adds one. A shared reply that the user may not change is saved as a personal copy.
 * @param {() => void} reload @param {desk.CannedReply} [existing]
 */
function editReply(reload, existing) {
  const canShare = hasRole("ROLE_SUPERVISOR");
  const isNew = !existing || (existing.shared && !canShare);
  const hint = t("variablesHint", { variables: VARIABLES });
  showForm({
    title: t(isNew ? "addReply" : "editReply"),
    initial: { shortcut: "", text: "", ...existing, shared: canShare && !!existing?.shared },
    fields: [
      field("shortcut", t("shortcut"), {
        hint: t("shortcutHint"),
        attributes: { required: true, maxlength: 64, readonly: !isNew },
      }),
      field("text", t("text"), { kind: "textarea", hint, attributes: { required: true, rows: 6 } }),
      field("shared", t("shareReply"), { kind: "flag", when: () => canShare && isNew }),
    ],
    async submit(reply) {
      const isSame = (/** @type {desk.CannedReply} */ other) =>
        other.shared === reply.shared && other.shortcut === reply.shortcut;
      if (isNew && (await loadReplies()).some(isSame)) throw new ApiError({ message: t("shortcutTaken") });
      await connection.call("DeskService/SetCannedReply", { requestId: newId(), reply });
      reload();
    },
  });
}

export function CannedReplies() {
  const query = useQuery(loadReplies, []);
  /** @param {desk.CannedReply} reply */
  const remove = ({ shortcut, shared }) =>
    confirmAction(t("removeQuestion", { name: `/${shortcut}` }), t("irreversible"), common("remove"), () =>
      connection.call("DeskService/DeleteCannedReply", { requestId: newId(), shortcut, shared }).then(query.reload),
    );
  const add = html`<${AddButton} label=${t("addReply")} onClick=${() => editReply(query.reload)} />`;
  return html`<${Page} title=${t("cannedReplies")} text=${t("cannedRepliesText")} actions=${add}>
    ${whenLoaded(query, (rows) =>
      list({
        label: t("cannedReplies"),
        rows,
        name: ({ shortcut, shared }) => `/${shortcut} (${t(shared ? "shared" : "personal")})`,
        columns: [
          [t("shortcut"), (reply) => `/${reply.shortcut}`],
          [t("text"), (reply) => reply.text],
          [t("visibility"), (reply) => (reply.shared ? badge(t("shared"), "accent") : badge(t("personal")))],
        ],
        actions(reply) {
          const isMine = !reply.shared || hasRole("ROLE_SUPERVISOR");
          return [
            {
              label: t(isMine ? "edit" : "personalCopy"),
              icon: isMine ? "pencil" : "copy",
              onSelect: () => editReply(query.reload, reply),
            },
            isMine && { label: common("remove"), icon: "trash-2", onSelect: () => remove(reply) },
          ];
        },
        empty: { icon: "file-text", title: t("nothingYet"), text: t("noRepliesText") },
      }),
    )}
  <//>`;
}
