// Starts a review or a calibration from a conversation.

import { navigate } from "../app/router.js";
import { me } from "../app/session.js";
import { toastError } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { t } from "./messages.js";

/** Opens the conversation's review or calibration, which is created if necessary. @param {string} conversationId */
export function openReview(conversationId, calibration = false) {
  connection
    .call("QualityService/CreateReview", { requestId: newId(), conversationId, calibration })
    .then(({ reviewId }) => navigate(`/quality/${reviewId}`), toastError);
}

/** Returns the action that reviews a colleague's ended conversation. @param {api.ConversationSummary} conversation @returns {import("../inbox/thread/header.js").Action | false} */
export function reviewAction({ conversationId, state, lastWriter }) {
  const hasEnded = state === "CONVERSATION_STATE_CLOSED" || state === "CONVERSATION_STATE_WRAP_UP";
  if (!hasEnded || !lastWriter || lastWriter === me().agent) return false;
  return { label: t("review"), icon: "badge-check", isButton: true, onSelect: () => openReview(conversationId) };
}
