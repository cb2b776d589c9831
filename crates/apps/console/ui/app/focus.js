// Which tickets the user's pages show. The stream of changes leaves out the others, unless they are the user's own.

import { LIMITS } from "../lib/server.js";

/** @typedef {Partial<tickets.InboxFocus>} Focus */

/** The node's limit on each list of a focus. */
const ITEMS_MAX = LIMITS["tickets.InboxFocus.ids.items"];
/** The node refuses other IDs, and no ticket or view has one. They can come from a mistyped address. */
const VALID_ID = /^[!-~]{1,128}$/;

/** Returns a focus that includes all of `parts`. @param {Focus[]} parts @returns {tickets.InboxFocus} */
export function mergeFocus(parts) {
  /** @param {keyof Focus} key */
  const merged = (key) => [...new Set(parts.flatMap((part) => part[key] ?? []))].sort();
  return {
    viewIds: merged("viewIds").filter((id) => VALID_ID.test(id)),
    ids: merged("ids").filter((id) => VALID_ID.test(id)),
    customers: merged("customers").filter(Boolean),
    chatIds: merged("chatIds").slice(0, ITEMS_MAX),
  };
}

/** Returns the focus to report, or nothing, which stands for all tickets, if it is too large. @param {Focus[]} parts */
export function reportedFocus(parts) {
  const focus = mergeFocus(parts);
  return Object.values(focus).every((list) => list.length <= ITEMS_MAX) ? focus : undefined;
}
