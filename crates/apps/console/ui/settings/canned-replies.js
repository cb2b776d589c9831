// Personal and shared canned replies.

import { hasRole } from "../app/session.js";
import { confirmAction, showDialog } from "../components/forms/form-dialogs.js";
import { badge, list } from "../components/list.js";
import { t as common } from "../components/messages.js";
import { AddButton, Page } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { stripFormatting } from "../components/text/text.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { CannedReplyDialog, loadReplies } from "./canned-reply-dialog.js";
import { t } from "./messages.js";

/** @param {() => void} reload @param {desk.CannedReply} [existing] */
function editReply(reload, existing) {
  showDialog((onClose) => html`<${CannedReplyDialog} existing=${existing} onSaved=${reload} onClose=${onClose} />`);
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
          [t("text"), ({ text, files }) => [stripFormatting(text), ...files.map(({ name }) => `[${name}]`)].join(" ")],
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
