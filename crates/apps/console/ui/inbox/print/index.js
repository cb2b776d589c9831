// Prints the open ticket. The sheet is an element beside the console, and on paper it takes the console's place.

import { Dialog } from "../../components/dialog.js";
import { Checkbox } from "../../components/forms/field.js";
import { showDialog } from "../../components/forms/form-dialogs.js";
import { connection } from "../../lib/api/connection.js";
import { html, render, useLayoutEffect, useMemo, useRef } from "../../lib/preact.js";
import { t } from "../messages.js";
import { withEarlier } from "../ticket/page.js";
import { mergeRows } from "../timeline/rows.js";
import { loadMails } from "./mail.js";
import { isInternal, sheet } from "./sheet.js";

/** @typedef {import("../ticket/page.js").Item} Item */
/** @typedef {import("../ticket/page.js").Page} Page */

const container = Object.assign(document.createElement("div"), { className: "print-sheet" });

/** @param {import("./sheet.js").Printout} printout */
function showSheet(printout) {
  render(sheet(printout), container);
  document.body.append(container);
}

function removeSheet() {
  render(null, container);
  container.remove();
}

/** Returns the live chat whose latest lines the ticket may lack. @param {Item} item */
const streamOf = ({ work, watched }) => work ?? (watched?.isFollowed ? watched : undefined);

/** @param {Page} page @param {Item} item @param {boolean} withInternal */
const printedRows = (page, item, withInternal) =>
  mergeRows(page, streamOf(item)).filter((row) => withInternal || !isInternal(row));

/** Reads the whole ticket. @param {string} ticketId @param {Item} item @param {boolean} withInternal */
async function loadPrintout(ticketId, item, withInternal) {
  const page = await withEarlier(await connection.call("TicketService/GetTicket", { ticketId }), 0);
  const rows = printedRows(page, item, withInternal);
  const sequences = rows.flatMap(({ entry }) => (entry?.mail?.hasHtml ? [entry.sequence] : []));
  return { page, rows, withInternal, bodies: await loadMails(ticketId, sequences) };
}

/** @param {{ticketId: string, item: Item, onClose: () => void}} props */
function PrintDialog({ ticketId, item, onClose }) {
  const closing = useMemo(() => new AbortController(), []);
  useLayoutEffect(() => () => closing.abort(), []);
  /** @param {Record<string, string>} values */
  async function submit({ internal }) {
    const printout = await loadPrintout(ticketId, item, !!internal);
    if (closing.signal.aborted) return;
    showSheet(printout);
    await Promise.allSettled([...container.querySelectorAll("img")].map((image) => image.decode()));
    print();
  }
  return html`<${Dialog} title=${t("printTitle", { id: ticketId })} description=${t("printText")} submitLabel=${t("print")}
    onSubmit=${submit} onClose=${onClose}><${Checkbox} name="internal" label=${t("printInternal")} /><//>`;
}

/** @param {Item} item */
function askForPrint(item) {
  const { ticket } = item;
  if (ticket)
    showDialog((onClose) => html`<${PrintDialog} ticketId=${ticket.ticketId} item=${item} onClose=${onClose} />`);
}

/**
 * Returns the action that prints a ticket. The browser's own menu cannot be made to wait, so it prints the messages that
 * are loaded.
 * @param {Item} item @returns {import("../shortcuts.js").Action | false}
 */
export function usePrinting(item) {
  const latest = useRef(item);
  latest.current = item;
  // A sheet must not outlive what it shows, such as a text that has since been redacted.
  useLayoutEffect(() => removeSheet, [item.ticket?.ticketId, item.ticket?.lastSequence, streamOf(item)?.items.length]);
  useLayoutEffect(() => {
    function printLoaded() {
      const { page } = latest.current;
      if (container.isConnected || !page) return;
      showSheet({ page, rows: printedRows(page, latest.current, false), withInternal: false, bodies: new Map() });
      addEventListener("afterprint", removeSheet, { once: true });
    }
    addEventListener("beforeprint", printLoaded);
    return () => removeEventListener("beforeprint", printLoaded);
  }, []);
  return !!item.ticket && { label: t("print"), icon: "printer", key: "print", onSelect: () => askForPrint(item) };
}
