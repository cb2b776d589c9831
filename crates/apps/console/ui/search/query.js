// How typed text becomes a query, and which labels it matches.

import { LIMITS } from "../lib/server.js";
import { folded, hasWords } from "../lib/text/words.js";

/** The longest query that every service accepts, in UTF-8 bytes. */
export const QUERY_BYTES_MAX = LIMITS["customers.SearchCustomersRequest.query.bytes"];

/** Trims the text, and cuts it at a character boundary. @param {string} text */
export function toQuery(text) {
  const trimmed = text.trim();
  const { read } = new TextEncoder().encodeInto(trimmed, new Uint8Array(QUERY_BYTES_MAX));
  return trimmed.slice(0, read);
}

/** Returns the address of the search screen. @param {string} query */
export function searchPath(query) {
  return query ? `/search?${new URLSearchParams({ q: query })}` : "/search";
}

/** @param {string} text */
export const isDate = (text) => /^\d{4}-\d\d-\d\d$/.test(text) && !Number.isNaN(Date.parse(text));

/** Returns the times between which two inclusive dates lie in the browser's time zone. An empty date is no limit. @param {string} from @param {string} to */
export function period(from, to) {
  /** @param {string} date @param {number} days */
  function midnight(date, days) {
    const start = new Date(`${date}T00:00`);
    return start.setDate(start.getDate() + days);
  }
  return {
    fromWallMs: from ? Math.max(0, midnight(from, 0)) : 0,
    beforeWallMs: to ? Math.max(1, midnight(to, 1)) : 0,
  };
}

/** Returns the query for tickets, in which `#1042` stands for `1042`. @param {string} query */
export function ticketQuery(query) {
  return query.replace(/^#(?=[\d-]+$)/, "");
}

/**
 * Returns the entries whose label and keywords contain every word of the query. Labels that start with the query come
 * first, and entries that need their keywords last.
 * @template {{label: string, keywords?: string}} Entry @param {Entry[]} entries @param {string} query
 */
export function matching(entries, query) {
  const found = entries.filter(({ label, keywords = "" }) => hasWords(`${label} ${keywords}`, query));
  const rank = (/** @type {Entry} */ { label }) =>
    Number(!folded(label).startsWith(folded(query))) + Number(!hasWords(label, query));
  return found.toSorted((first, second) => rank(first) - rank(second));
}
