// Uploads and downloads the files of a ticket's comments, for the console and the widget.

import { fetchSigned, saveFile, uploadSigned } from "./attachments.js";
import { connection } from "./connection.js";

/** Stores a staff user's file for a comment. @param {string} ticketId @param {File} file */
export function uploadTicketFile(ticketId, file) {
  return uploadSigned(
    (described) => connection.call("TicketService/CreateTicketUpload", { ticketId, ...described }),
    file,
  );
}

/** Saves a comment's file in the browser's downloads. @param {string} ticketId @param {number} sequence @param {tickets.TicketAttachment} attachment */
export async function saveTicketFile(ticketId, sequence, { id, name }) {
  async function sign() {
    // Every node serves the path, and the URL's own node may be the one that has failed.
    const { pathname, search } = new URL(
      (await connection.call("TicketService/GetTicketDownload", { ticketId, sequence, attachmentId: id })).url,
    );
    return { path: pathname + search };
  }
  saveFile(await fetchSigned(sign), name);
}
