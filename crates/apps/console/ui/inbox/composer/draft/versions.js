// Decides what happens when a draft in this browser meets the cluster's copy.
//
// Invariant: text that exists only in this browser is never replaced without the user's choice.

/**
 * What this browser knows of the cluster's copy. A version is empty if the draft is.
 * @typedef {object} Synced
 * @property {string} version
 * @property {number} wallMs When the cluster saved it.
 * @property {string[]} own The latest versions that this browser has saved or sent, perhaps without hearing back.
 */

/** @type {Synced} */
export const NEVER_SYNCED = { version: "", wallMs: 0, own: [] };

/**
 * Returns `ignore` for a copy that is not newer, `note` for this browser's own, `take` if it replaces the draft, and `ask`
 * if both have changed.
 * @param {string} version The version in this browser. @param {Synced} synced
 * @param {Pick<tickets.Draft, "versionId" | "content" | "savedWallMs">} copy
 */
export function reconcile(version, synced, { versionId, content, savedWallMs }) {
  if (Number(savedWallMs) <= synced.wallMs) return "ignore";
  if (versionId === version) return content ? "note" : "take";
  if (synced.own.includes(versionId)) return "note";
  if (version === "" && !content) return "note";
  return version === synced.version || version === "" ? "take" : "ask";
}
