// Removes the comments from a served file, so that a size budget is no reason to leave code unexplained.

import { parse } from "acorn";

function scriptWithoutComments(source) {
  const comments = [];
  parse(source, { ecmaVersion: "latest", sourceType: "module", onComment: comments });
  return comments.reduceRight((text, { start, end }) => text.slice(0, start) + text.slice(end), source);
}

// Strings are matched too, and kept, because one can contain the start of a comment.
const STYLE_STRING_OR_COMMENT = /("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')|\/\*[\s\S]*?\*\//g;

/** Returns the bytes of a file without its comments. Only scripts, style sheets and pages have any. */
export function withoutComments(contentType, body) {
  if (contentType.includes("javascript")) return Buffer.from(scriptWithoutComments(body.toString()));
  if (contentType.includes("css")) return Buffer.from(body.toString().replace(STYLE_STRING_OR_COMMENT, "$1"));
  if (contentType.includes("html")) return Buffer.from(body.toString().replace(/<!--[\s\S]*?-->/g, ""));
  return body;
}
