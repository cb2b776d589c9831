// Follows a conversation's transcript and notes by polling from the last item and note that were read.

import { toApiError } from "../../lib/api/connect.js";
import { connection, sleep } from "../../lib/api/connection.js";
import { useEffect, useRef, useState } from "../../lib/preact.js";
import { pollDelayMs } from "./pace.js";
import { hasEnded } from "./summary.js";

/** @typedef {{conversation: api.ConversationSummary, items: api.TranscriptItem[], notes: api.InternalNote[]}} Reading */
/** @typedef {{id?: string, data?: Reading, error?: import("../../lib/api/connect.js").ApiError}} State */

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
 * @param {Reading} [known] It is read again if it was redacted since.
 * @returns {Promise<Reading>}
 */
export async function readPages(load, known) {
  let [items, notes] = [known?.items ?? [], known?.notes ?? []];
  for (;;) {
    const cursor = { afterSequence: items.at(-1)?.sequence ?? 0, afterNote: notes.at(-1)?.number ?? 0 };
    const page = await load(cursor);
    if (known && page.conversation?.redactions !== known.conversation.redactions) return readPages(load);
    [items, notes] = [append(items, page.items), append(notes, page.notes)];
    if (page.nextPageToken) continue;
    return { conversation: /** @type {api.ConversationSummary} */ (page.conversation), items, notes };
  }
}

/** @param {string} conversationId @param {AbortSignal} signal @returns {Promise<Reading>} */
async function readSummary(conversationId, signal) {
  const { conversation } = await connection.call("SupervisorService/GetConversation", { conversationId }, { signal });
  return { conversation: /** @type {api.ConversationSummary} */ (conversation), items: [], notes: [] };
}

/**
 * Follows a conversation until it ends, or reads it once, or reads only its summary. `reload` reads on immediately.
 * @param {string} id May be empty. @param {"follow" | "once" | "summary"} extent
 * @returns {import("../../lib/hooks.js").Query<Reading>}
 */
export function useTranscript(id, extent) {
  const [state, setState] = useState(/** @type {State} */ ({}));
  const [round, setRound] = useState(0);
  const known = useRef(/** @type {Reading | undefined} */ (undefined));
  useEffect(() => {
    if (state.id !== id) known.current = undefined;
    if (!id) return undefined;
    const controller = new AbortController();
    const { signal } = controller;
    void (async () => {
      let newsMs = Date.now();
      while (!signal.aborted) {
        const reading = extent === "summary" ? readSummary(id, signal) : readOn(id, known.current, signal);
        /** @type {State} */
        const { data, error } = await reading.then(
          (data) => ({ data }),
          (error) => ({ error: toApiError(error) }),
        );
        if (signal.aborted) return;
        const isRefused = NO_ACCESS.has(error?.reason ?? "");
        if (data && (data.items !== known.current?.items || data.notes !== known.current?.notes)) newsMs = Date.now();
        known.current = isRefused ? undefined : (data ?? known.current);
        setState({ id, data: known.current, error });
        if (isRefused || extent !== "follow" || (data && hasEnded(data.conversation))) return;
        await sleep(pollDelayMs(Date.now() - newsMs, document.hidden), signal);
      }
    })();
    return () => controller.abort();
  }, [id, extent, round]);
  const current = state.id === id ? state : {};
  return { data: current.data, error: current.error, reload: () => setRound((old) => old + 1) };
}
