// Follows a conversation's transcript and notes by polling from the last item and note that were read.

import { TIMELINE_OFFSET } from "../components/transcript.js";
import { toApiError } from "../lib/connect.js";
import { connection, sleep } from "../lib/connection.js";
import { useEffect, useRef, useState } from "../lib/preact.js";
import { pollDelayMs } from "./pace.js";
import { hasEnded } from "./summary.js";

/** @typedef {{conversation: api.ConversationSummary, items: api.TranscriptItem[], notes: api.InternalNote[]}} Reading */
/** @typedef {{data?: Reading, error?: import("../lib/connect.js").ApiError}} State */

/** The reasons for which the user may not, or may no longer, see the conversation. */
const NO_ACCESS = new Set(["CONVERSATION_NOT_FOUND", "CONVERSATION_LOST", "PERMISSION_DENIED", "FIELD_INVALID"]);

/** Keeps the old array if nothing was added, so that a long transcript is not rendered again. @template T @param {T[]} old @param {T[]} added */
const append = (old, added) => (added.length > 0 ? [...old, ...added] : old);

/** Reads what follows `known`, and returns both. @param {string} id @param {Reading | undefined} known @param {AbortSignal} signal */
export function readOn(id, known, signal) {
  return readPages(
    (cursor) =>
      connection.call("SupervisorService/GetTranscript", { conversationId: id, pageSize: 1000, ...cursor }, { signal }),
    known,
  );
}

/**
 * Like `readOn`, from any source of pages.
 * @param {(cursor: {afterSequence: Int64 | number, afterNote: Int64 | number}) => Promise<api.SupervisorServiceGetTranscriptResponse>} load
 * @param {Reading} [known]
 */
export async function readPages(load, known) {
  let [items, notes] = [known?.items ?? [], known?.notes ?? []];
  for (;;) {
    const cursor = { afterSequence: items.at(-1)?.sequence ?? 0, afterNote: notes.at(-1)?.number ?? 0 };
    const page = await load(cursor);
    [items, notes] = [append(items, page.items), append(notes, page.notes)];
    if (page.hasMore || page.hasMoreNotes) continue;
    return { conversation: /** @type {api.ConversationSummary} */ (page.conversation), items, notes };
  }
}

/**
 * Follows a conversation until it ends. `reload` polls immediately. Use one component instance per conversation.
 * @param {string} id
 * @returns {import("../lib/hooks.js").Query<Reading>}
 */
export function useTranscript(id) {
  const [state, setState] = useState(/** @type {State} */ ({}));
  const [round, setRound] = useState(0);
  const known = useRef(/** @type {Reading | undefined} */ (undefined));
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    void (async () => {
      let newsMs = Date.now();
      while (!signal.aborted) {
        /** @type {State} */
        const { data, error } = await readOn(id, known.current, signal).then(
          (data) => ({ data }),
          (error) => ({ error: toApiError(error) }),
        );
        if (signal.aborted) return;
        const isRefused = NO_ACCESS.has(error?.reason ?? "");
        if (data && (data.items !== known.current?.items || data.notes !== known.current?.notes)) newsMs = Date.now();
        known.current = isRefused ? undefined : (data ?? known.current);
        setState({ data: known.current, error });
        if (isRefused || (data && hasEnded(data.conversation))) return;
        await sleep(pollDelayMs(Date.now() - newsMs, document.hidden), signal);
      }
    })();
    return () => controller.abort();
  }, [id, round]);
  return { data: state.data, error: state.error, reload: () => setRound((old) => old + 1) };
}

/**
 * Adds the replies that only the ticket's timeline has, such as mails, until the customer writes in a later conversation.
 * @param {Reading} reading
 * @param {tickets.TicketEntry[]} [entries]
 */
export function withReplies({ conversation, items }, entries = []) {
  if (!conversation.asynchronous) return items;
  const endedMs = Number(conversation.endedWallMs) || Infinity;
  const replies = [];
  for (const entry of entries) {
    const { conversationId, wallMs, text, attachments } = entry;
    const isMessage = entry.kind === "ENTRY_KIND_COMMENT" && entry.public;
    if (!isMessage || Number(wallMs) < Number(conversation.openedWallMs)) continue;
    if (conversationId && conversationId !== conversation.conversationId && Number(wallMs) >= endedMs) break;
    if (conversationId || entry.actorKind !== "ACTOR_KIND_STAFF") continue;
    const author = { kind: "KIND_AGENT", name: entry.actor, displayName: entry.actorName };
    const message = { requestId: entry.messageId, author, text, attachments, sentMs: "0" };
    const sequence = String(TIMELINE_OFFSET + entry.sequence);
    replies.push(/** @type {api.TranscriptItem} */ ({ sequence, atMs: "0", wallMs, message }));
  }
  return append(items, replies);
}
