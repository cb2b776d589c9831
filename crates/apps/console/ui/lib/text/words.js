// Compares typed words with labels.

/** Removes case and accents. @param {string} text */
export function folded(text) {
  return text.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase();
}

/** Returns true if `text` contains every word of `query`. @param {string} text @param {string} query */
export function hasWords(text, query) {
  const searched = folded(text);
  return folded(query)
    .split(/\s+/)
    .every((word) => searched.includes(word));
}
