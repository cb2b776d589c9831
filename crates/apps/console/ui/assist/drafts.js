// The buttons that ask a model for a suggested reply or a summary. Their text only ever goes into a field.

import { icon } from "../components/icon.js";
import { ErrorBanner } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { connection } from "../lib/api/connection.js";
import { useAction } from "../lib/hooks.js";
import { stripBidiControls } from "../lib/i18n.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { MODEL_CALL, optionsOf, subjectOf, translationOf } from "./options.js";

/**
 * Returns the composer's button, and the notice that accompanies a suggestion until the draft is empty again.
 * @param {string} id @param {string | undefined} draft Undefined while the agent writes a note. @param {(text: string) => void} onText
 */
export function useSuggestedReply(id, draft, onText) {
  const action = useAction();
  const [suggestion, setSuggestion] = useState(/** @type {assist.SuggestReplyResponse | undefined} */ (undefined));
  const [isWaiting, setWaiting] = useState(false);
  /** The current draft, or undefined once the composer is gone. */
  const latest = useRef(/** @type {string | undefined} */ (draft));
  latest.current = draft;
  useEffect(
    () => () => {
      latest.current = undefined;
    },
    [],
  );
  useEffect(() => void (draft === "" && !isWaiting && setSuggestion(undefined)), [draft === ""]);
  const insert = (/** @type {string} */ text) => {
    setWaiting(false);
    onText(stripBidiControls(text));
  };
  const suggest = () =>
    action.run(async () => {
      // A reply that is translated later is drafted in a language that the agent can check.
      const response = await connection.call(
        "AssistService/SuggestReply",
        { ...subjectOf(id), language: translationOf(id)?.staff },
        MODEL_CALL,
      );
      // An agent who is typing could press Enter before seeing the added text.
      if (latest.current === draft) insert(response.text);
      else setWaiting(true);
      setSuggestion(response);
    });
  const button =
    optionsOf(id)?.features?.suggestions &&
    html`<button type="button" class="btn small ghost" aria-label=${t("suggest")}
      aria-busy=${action.busy} onClick=${suggest}>${icon("sparkles")}<span class="label">${t("suggest")}</span></button>`;
  const notice = html`<${ErrorBanner} error=${action.error} />
    ${
      suggestion &&
      html`<p class="suggestion-notice muted sm wrap" role="status">
        ${t("checkDraft")} ${suggestion.truncated && t("cutOff")} ${t(suggestion.sources.length > 0 ? "sources" : "noSources")}
        ${suggestion.sources.map(
          ({ articleId, title }) =>
            html`${" "}<a class="link" href="/knowledge/${encodeURIComponent(articleId)}">${plain(title)}</a>`,
        )}
        ${isWaiting && html`${" "}<button type="button" class="btn small" onClick=${() => insert(suggestion.text)}>${t("insert")}</button>`}
      </p>`
    }`;
  return { button, notice };
}

/** @param {{id: string, onText: (text: string) => void}} props */
export function SummaryButton({ id, onText }) {
  const [action, options] = [useAction(), optionsOf(id)];
  const [notice, setNotice] = useState("");
  if (!options?.features?.summaries) return null;
  const summarize = () =>
    action.run(async () => {
      const request = { conversationId: id, language: options.staffLanguage };
      const { text, truncated } = await connection.call("AssistService/SummarizeConversation", request, MODEL_CALL);
      onText(stripBidiControls(text));
      setNotice(`${t("checkDraft")} ${truncated ? t("cutOff") : ""}`);
    });
  return html`<div class="row">
      <button type="button" class="btn small" aria-busy=${action.busy} onClick=${summarize}>${icon("sparkles")}${t("summarize")}</button>
      <p class="grow muted sm" aria-live="polite">${notice}</p>
    </div>
    <${ErrorBanner} error=${action.error} />`;
}

/** Adds a text to what the agent has typed. @param {string} typed @param {string} text */
export function appended(typed, text) {
  return [typed.trimEnd(), text].filter(Boolean).join("\n");
}
