// The files of the message that the customer is writing. Each is uploaded as soon as it is chosen.

import { FILES_MAX, isImage, uploadAttachment } from "../../../lib/api/attachments.js";
import { toApiError } from "../../../lib/api/connect.js";
import { signal } from "../../../lib/preact.js";
import { rememberPreview } from "./previews.js";

/** @typedef {import("../../session.js").Session} Session */
/** @typedef {{file: File, stop: AbortController, progress: import("../../../lib/preact.js").Signal<number>}} Upload */
/**
 * A file with neither `attachment` nor `error` is on its way. After a reload, a file has no `upload`.
 * @typedef {{attachment?: api.Attachment, upload?: Upload, error?: import("../../../lib/api/connect.js").ApiError}} DraftFile
 */

/** Why the customer's last action on the files had no effect. */
export const obstacle = signal(/** @type {"" | "uploadCount" | "uploadWait"} */ (""));

/** @param {DraftFile} file */
export const isUploading = (file) => !file.attachment && !file.error;

/** Uploads a file of the draft, or tries again. @param {Session} session @param {Upload} upload */
export async function startUpload(session, upload) {
  /** @param {DraftFile} result */
  const show = (result) =>
    (session.files.value = session.files
      .peek()
      .map((entry) => (entry.upload === upload ? { upload, ...result } : entry)));
  const signal = AbortSignal.any([session.signal, upload.stop.signal]);
  upload.progress.value = 0;
  show({});
  try {
    await session.authorize();
    const onProgress = (/** @type {number} */ fraction) => (upload.progress.value = fraction);
    const { id, hasEnded } = session.conversation;
    const attachment = await uploadAttachment(hasEnded.peek() ? "" : id.peek(), upload.file, { signal, onProgress });
    if (isImage(attachment)) rememberPreview(session, attachment, upload.file);
    show({ attachment });
  } catch (error) {
    show({ error: toApiError(error) });
  }
}

/** @param {Session} session @param {File[]} files */
export function addFiles(session, files) {
  const room = Math.max(0, FILES_MAX - session.files.peek().length);
  obstacle.value = files.length > room ? "uploadCount" : "";
  for (const file of files.slice(0, room)) {
    const upload = { file, stop: new AbortController(), progress: signal(0) };
    session.files.value = [...session.files.peek(), { upload }];
    void startUpload(session, upload);
  }
}

/** @param {Session} session @param {DraftFile} file */
export function removeFile(session, file) {
  file.upload?.stop.abort();
  obstacle.value = "";
  session.files.value = session.files.peek().filter((other) => other !== file);
}

/**
 * Removes the stored files from the draft, and returns them for a message. Files that failed stay, with their errors.
 * Returns undefined if the message must wait for an upload.
 * @param {Session} session
 */
export function takeFiles(session) {
  const files = session.files.peek();
  obstacle.value = files.some(isUploading) ? "uploadWait" : "";
  if (obstacle.peek()) return undefined;
  const taken = files.filter((file) => file.attachment).slice(0, FILES_MAX);
  session.files.value = files.filter((file) => !taken.includes(file));
  return taken.flatMap((file) => file.attachment ?? []);
}
