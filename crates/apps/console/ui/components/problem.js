// A provider's problem: what to do about it, and the provider's own words.

import { translator } from "../lib/i18n.js";
import { html } from "../lib/preact.js";
import { plain } from "./text/text.js";

const t = translator("components", "remedies");

/** Returns what to do about a cause. A newer node can send one that this page does not know. @param {string} cause */
export const remedyText = (cause) => t.optional(cause) ?? t("PROBLEM_CAUSE_UNSPECIFIED");

/**
 * `remedy` replaces the cause's own. Our English summary is shown only if the provider has said nothing.
 * @param {{problem: channels.ProviderProblem, remedy?: string}} props
 */
export function Problem({ problem: { cause, summary, code, words }, remedy = remedyText(cause) }) {
  const detail = words
    ? t("providerSays", { words: [code, words].filter(Boolean).join(" ") })
    : t("details", { details: code ? `${summary} (${code})` : summary });
  return html`<p class="wrap">${remedy}</p>
    ${(words || summary) && html`<p class="wrap soft sm">${plain(detail)}</p>`}`;
}
