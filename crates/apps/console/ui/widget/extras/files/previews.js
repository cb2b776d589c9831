// The images of a session's attachments. Each is downloaded at most once, and released when the session ends.

import { fetchAttachment, isImage } from "../../../lib/api/attachments.js";
import { useEffect, useRef, useState } from "../../../lib/preact.js";

/** @typedef {import("../../session.js").Session} Session */
/** A file outside the current conversation has its own way to `load` it. @typedef {api.Attachment & {load?: (signal?: AbortSignal) => Promise<Blob>}} MessageFile */

/** The object URLs by attachment ID. @type {WeakMap<Session, Map<string, string>>} */
const previews = new WeakMap();

/** Returns a file's content. @param {Session} session @param {MessageFile} file */
export const loadFile = ({ conversation, signal }, file) =>
  file.load ? file.load(signal) : fetchAttachment(conversation.id.peek(), file.id, signal);

/** @param {Session} session @param {api.Attachment} attachment @param {Blob} content */
export function rememberPreview(session, { id, contentType }, content) {
  const urls = previews.get(session) ?? new Map();
  if (urls.has(id) || session.signal.aborted) return;
  // With an image's type, the content cannot run as a page, whatever it is.
  const url = URL.createObjectURL(new Blob([content], { type: contentType }));
  previews.set(session, urls.set(id, url));
  session.signal.addEventListener("abort", () => URL.revokeObjectURL(url));
}

/**
 * Loads an image when the element with `ref` comes into view. `isShown` is false for other files and after a failure.
 * @param {Session | undefined} session @param {MessageFile | undefined} attachment
 */
export function usePreview(session, attachment) {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  const [outcome, setOutcome] = useState(/** @type {"" | "loaded" | "failed"} */ (""));
  const url = session && attachment && previews.get(session)?.get(attachment.id);
  const isShown = !!attachment && isImage(attachment) && outcome !== "failed";
  const [conversationId, onError] = [session?.conversation.id.value, () => setOutcome("failed")];
  useEffect(() => {
    if (!session || !attachment || !(conversationId || attachment.load) || !isShown || url || !ref.current)
      return undefined;
    const observer = new IntersectionObserver((entries) => {
      if (!entries.some((entry) => entry.isIntersecting)) return;
      observer.disconnect();
      loadFile(session, attachment).then((content) => {
        rememberPreview(session, attachment, content);
        setOutcome("loaded");
      }, onError);
    });
    observer.observe(ref.current);
    return () => observer.disconnect();
  }, [attachment?.id, conversationId]);
  return { ref, url: isShown ? url : undefined, isShown, onError };
}
