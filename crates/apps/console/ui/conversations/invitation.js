// Tells a consulted or mentioned user why they are in a conversation.

import { me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { MessageText } from "../components/text.js";
import { toast, toastError } from "../components/toast.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useEffect } from "../lib/preact.js";
import { t } from "./messages.js";

const POLL_MS = 5_000;

/** Also marks a mention as read. @param {{conversationId: string, onLeave: () => void}} props */
export function Invitation({ conversationId, onLeave }) {
  const inbox = useQuery((signal) => connection.call("DeskService/ListInbox", {}, { signal }), [], POLL_MS);
  const items = inbox.data?.items.filter((item) => item.conversationId === conversationId) ?? [];
  const consultation = items.find(({ kind }) => kind === "INBOX_KIND_CONSULTATION");
  const mention = items.find(({ kind }) => kind === "INBOX_KIND_MENTION");
  useEffect(() => {
    if (mention && !mention.read) connection.call("DeskService/MarkMentionRead", { requestId: newId(), conversationId }).catch(toastError);
  }, [mention?.wallMs]);
  async function end() {
    await connection.call("DeskService/EndConsultation", { requestId: newId(), conversationId, user: me().name });
    toast(t("consultationEnded"));
    inbox.reload();
    onLeave();
  }
  const item = consultation ?? mention;
  if (!item) return null;
  return html`<div class="banner accent">${icon(consultation ? "users" : "at-sign")}
    <div class="grow">
      <strong class="wrap">${t(consultation ? "consultedBy" : "mentionedBy", { name: item.fromDisplayName || item.fromUser })}</strong>
      <${MessageText} text=${item.text} />
    </div>
    ${consultation && html`<button type="button" class="btn small" onClick=${() => end().catch(toastError)}>${t("endConsultation")}</button>`}
  </div>`;
}
