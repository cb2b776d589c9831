// How typed text becomes a query, and which labels it matches.

/** The longest query that every service accepts, in UTF-8 bytes. */
export const QUERY_BYTES_MAX = 128;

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

/** Returns the query for tickets, in which `#1042` stands for `1042`. @param {string} query */
export function ticketQuery(query) {
  return query.replace(/^#(?=[\d-]+$)/, "");
}

/** Removes case and accents. @param {string} text */
function folded(text) {
  return text.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase();
}

/**
 * Returns the entries whose label contains every word of the query. Labels that start with the query come first.
 * @template {{label: string}} Entry @param {Entry[]} entries @param {string} query
 */
export function matching(entries, query) {
  const wanted = folded(query);
  const words = wanted.split(/\s+/);
  const found = entries.filter(({ label }) => words.every((word) => folded(label).includes(word)));
  const rank = (/** @type {Entry} */ { label }) => Number(!folded(label).startsWith(wanted));
  return found.toSorted((first, second) => rank(first) - rank(second));
}
