// Posts the notes that an agent has typed during a call, so that they never stay behind as a draft.

import { newId } from "../../lib/api/connection.js";
import { withMentionHandles } from "../../lib/names.js";
import { isOpen } from "../agent/work.js";
import { drained, enqueue, toConversation } from "../composer/sending/outbox.js";
import { markSent } from "../composer/draft/sync.js";
import { discardDraft, draftFiles, draftKey, hasDraft, saved } from "../thread/saved.js";
import { isEndedByErasure } from "./erased.js";
import { isPhoneLine } from "./softphone.js";

/** Notes that have no place to go remain a draft, which keeps their conversation in the list. @param {import("../agent/work.js").Work} work */
export function postCallNotes(work) {
  const { id, summary } = work;
  if (!isPhoneLine(summary.account) || !hasDraft(id, "note") || isEndedByErasure(work)) return;
  const [ticketId, requestId] = [saved(id, "ticketId"), saved(id, "noteId") || newId()];
  const [text, files] = [withMentionHandles(saved(id, "note").trim()), draftFiles(id, "note")];
  const request = { text, attachmentIds: files.map((file) => file.id) };
  if (isOpen(work) && files.length === 0) enqueue(toConversation(work, "note", text, requestId));
  else if (ticketId) enqueue({ id: ticketId, requestId, mode: "note", text, files, request });
  else return;
  discardDraft(id, "note");
  markSent(id, "note", requestId, false);
}

/** Posts the notes, and waits until the cluster has them. @param {import("../agent/work.js").Work} work @throws {ApiError} */
export async function deliverCallNotes(work) {
  if (!isPhoneLine(work.summary.account)) return;
  postCallNotes(work);
  await Promise.all([work.id, draftKey(work.id)].map(drained));
}
