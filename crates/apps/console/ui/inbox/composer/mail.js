// The rules for a mail that staff write: its addresses, and how its draft becomes its body.

/**
 * What the agent has chosen. Whatever is absent is proposed. `sequence` is the entry to forward, and `account` the mailbox
 * that sends a new mail.
 * @typedef {{kind?: "reply" | "replyAll" | "forward", sequence?: number, account?: string, to?: string[], cc?: string[],
 *   bcc?: string[], subject?: string}} Envelope
 */

/** @param {string} text */
export const isAddress = (text) => /^[^\s@<>,;"]+@[^\s@<>,;".]+(\.[^\s@<>,;".]+)*$/.test(text) && text.length <= 254;

/** Returns the addresses in a typed or pasted list, without their names. What is no address is returned too. @param {string} text */
export function parseAddresses(text) {
  const items = text.replace(/"[^"]*"(?=\s*<)/g, "").split(/[,;\n，；]/);
  const found = items.flatMap((item) => /<([^<>]*)>/.exec(item)?.[1] ?? item.split(/\s+/));
  return [...new Set(found.map((item) => item.trim().toLowerCase()).filter(Boolean))];
}

/** Returns true for a mail that a person has written and not taken back. @param {tickets.TicketEntry} entry */
export function isWrittenMail({ mail, actorKind, delivery }) {
  const isByPerson = actorKind === "ACTOR_KIND_CUSTOMER" || actorKind === "ACTOR_KIND_STAFF";
  return !!mail && !mail.automatic && isByPerson && delivery?.state !== "REPLY_STATE_CANCELED";
}

/** @param {string} text */
function escapeHtml(text) {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}

/** Returns plain text as the editor's HTML, with one block for each line. @param {string} text */
export function textToHtml(text) {
  const lines = text ? text.split("\n") : [];
  return lines.map((line) => `<div>${escapeHtml(line) || "<br>"}</div>`).join("");
}

/** In a draft, an inline image has only the ID of its file, in `data-cid`. */
const INLINE_IMAGE = /(<img\b[^<>]*? )data-cid="([0-9a-f]+)"/g;

/** Removes the images' addresses, which are valid only in this page, from the editor's HTML. @param {string} html */
export function toDraftHtml(html) {
  return html.replace(/<img\b[^<>]*>/g, (tag) => tag.replace(/ src="[^"]*"/, ""));
}

/** Returns the IDs of the files that a draft shows as images. @param {string} html */
export function inlineImageIds(html) {
  return [...new Set([...html.matchAll(INLINE_IMAGE)].map(([, , id = ""]) => id))];
}

/** Returns the body to send for a draft. @param {string} html @param {string} signature Plain text. */
export function toMailHtml(html, signature) {
  return html.replace(INLINE_IMAGE, '$1src="cid:$2"') + textToHtml(signature && `\n${signature}`);
}

/**
 * Renames the styles in pasted HTML, because the page's Content-Security-Policy reports each one that is parsed.
 * @param {string} html
 */
export function withoutStyles(html) {
  return html.replace(/<\/?[a-z][^<>]*>/gi, (tag) =>
    tag.replace(/^<(\/?)style\b/i, "<$1template").replace(/(\s)style(?=\s*=)/gi, "$1data-style"),
  );
}
