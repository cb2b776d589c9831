// The quoted history at the end of a mail.

/** Separates the `> ` lines at the end of a mail from its new part, unless it has no other lines. @param {string} text */
export function splitQuote(text) {
  const lines = text.trimEnd().split("\n");
  const start = lines.findLastIndex((line) => !/^>( |$)/.test(line)) + 1;
  if (start === 0 || start === lines.length) return { own: text, quote: "" };
  return {
    own: lines.slice(0, start).join("\n").trimEnd(),
    quote: lines
      .slice(start)
      .map((line) => line.slice(2))
      .join("\n"),
  };
}
