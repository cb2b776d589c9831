// A session for a conversation that began on another channel.

import { connection } from "../../../lib/api/connection.js";
import { Session, session } from "../../session.js";

/** Replaces the current session with one whose token reaches only the link's conversation. @param {channels.RedeemResumeLinkResponse} access */
export function startResumedSession({ visitorToken, conversationId }) {
  const displayName = session.peek()?.name ?? "";
  session.peek()?.stop();
  connection.token = visitorToken;
  const resumed = new Session({ name: "", displayName }, `widget.resumed.${conversationId}`);
  resumed.isResumed = true;
  // This page's details must not replace those that the conversation began with.
  resumed.conversation.update({ id: conversationId, isDescribed: true });
  session.value = resumed;
  return resumed;
}
