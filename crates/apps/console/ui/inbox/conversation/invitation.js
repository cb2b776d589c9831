// Tells a consulted or mentioned user why they are in a conversation.

import { navigate } from "../../app/router.js";
import { hasRole, me } from "../../app/session.js";
import { icon } from "../../components/icon.js";
import { MessageText } from "../../components/text/text.js";
import { toast, toastError } from "../../components/toast.js";
import { endConsultation } from "../agent/actions.js";
import { invitations, refreshInvitations } from "../invitations.js";
import { withMentionNames } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { itemPath } from "../paths.js";
import { t } from "./messages.js";

/** @param {{conversationId: string}} props */
export function Invitation({ conversationId }) {
  const items = invitations.value.filter((item) => item.conversationId === conversationId);
  const consultation = items.find(({ kind }) => kind === "INBOX_KIND_CONSULTATION");
  const mention = items.find(({ kind }) => kind === "INBOX_KIND_MENTION");
  async function end() {
    await endConsultation(conversationId, me().name);
    toast(t("consultationEnded"));
    void refreshInvitations();
    // An agent's access ends with the consultation.
    if (!hasRole("ROLE_SUPERVISOR")) navigate(itemPath());
  }
  const item = consultation ?? mention;
  if (!item) return null;
  return html`<div class="banner strip accent invitation">${icon(consultation ? "users" : "at-sign")}
    <div class="grow">
      <strong class="wrap">${t(consultation ? "consultedBy" : "mentionedBy", { name: item.fromDisplayName || item.fromUser })}</strong>
      <${MessageText} text=${withMentionNames(item.text)} />
    </div>
    ${consultation && html`<button type="button" class="btn small" onClick=${() => end().catch(toastError)}>${t("endConsultation")}</button>`}
  </div>`;
}
