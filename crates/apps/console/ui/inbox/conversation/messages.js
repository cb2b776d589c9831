import { translator } from "../../lib/i18n.js";

export const t = translator("staff", "conversations");

/**
 * Translates a key that is built from a value in a response. A newer node can send a value without a text.
 * @param {string} key @param {string} fallback @param {Record<string, string | number>} [values]
 */
export const translated = (key, fallback, values) => t.optional(key, values) ?? fallback;
