// Uploads and downloads the files of a ticket's comments, for the console and the widget.

import { fetchSigned, uploadSigned } from "./attachments.js";
import { connection } from "./connection.js";

/**
 * Stores a staff user's file for a ticket, or for the first recipient of a new mail.
 * @param {{ticketId?: string, account?: string, customer?: string}} owner
 * @param {File} file @param {import("./attachments.js").UploadOptions} options
 */
export function uploadTicketFile(owner, file, options) {
  return uploadSigned(
    (described) => connection.call("TicketService/CreateTicketUpload", { ...owner, ...described }, options),
    file,
    options,
  );
}

/** Returns the content at a signed URL. @param {() => Promise<string>} sign @param {AbortSignal} [signal] */
export function fetchSignedUrl(sign, signal) {
  return fetchSigned(async () => {
    // Every node serves the path, and the URL's own node may be the one that has failed.
    const { pathname, search } = new URL(await sign(), location.href);
    return { path: pathname + search };
  }, signal);
}

/** Returns a comment's file. @param {string} ticketId @param {number} sequence @param {string} attachmentId @param {AbortSignal} [signal] */
export function fetchTicketFile(ticketId, sequence, attachmentId, signal) {
  return fetchOwnedFile({ ticketId, sequence, attachmentId }, signal);
}

/** Without a `sequence`, returns a file that was uploaded and not sent. @param {Partial<tickets.GetTicketDownloadRequest>} request @param {AbortSignal} [signal] */
export function fetchOwnedFile(request, signal) {
  return fetchSignedUrl(
    async () => (await connection.call("TicketService/GetTicketDownload", request, { signal })).url,
    signal,
  );
}
