// The list above the composer that completes `/` to a canned reply and `@` to a colleague.

import { me } from "../app/session.js";
import { plain } from "../components/text.js";
import { connection, sleep } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useEffect } from "../lib/preact.js";
import { cannedReplies, refreshCatalog } from "./catalog.js";
import { fillVariables, matchReplies } from "./completion.js";
import { t } from "./messages.js";
import { agent } from "./store.js";
import { excerpt } from "./work.js";

/** `text` replaces the word at the caret. @typedef {{title: string, detail: string, tag?: string, text: string}} Suggestion */

const SUGGESTIONS_MAX = 6;
/** How long typing must pause before the directory is searched. */
export const SEARCH_DELAY_MS = 120;

/**
 * @param {import("./completion.js").Trigger | undefined} trigger @param {api.ConversationSummary} conversation
 * @returns {Suggestion[] | undefined} Undefined while they load.
 */
export function useSuggestions(trigger, conversation) {
  const query = trigger?.sign === "@" ? trigger.query : undefined;
  const directory = useQuery(
    async (signal) => {
      if (query === undefined) return undefined;
      await sleep(SEARCH_DELAY_MS, signal);
      return connection.call("DeskService/GetDirectory", { query }, { signal });
    },
    [query],
  );
  useEffect(() => void (trigger?.sign === "/" && refreshCatalog()), [trigger?.sign]);
  if (!trigger || directory.error) return [];
  if (trigger.sign === "@") {
    const users = directory.data?.colleagues.filter(({ user }) => user).slice(0, SUGGESTIONS_MAX);
    return users?.map(({ user, displayName }) => ({
      title: displayName || user,
      detail: `@${user}`,
      text: `@${user} `,
    }));
  }
  return matchReplies(cannedReplies.value, trigger.query)
    .slice(0, SUGGESTIONS_MAX)
    .map((reply) => {
      const text = fillVariables(reply.text, conversation, agent.value?.displayName || me().displayName);
      return {
        title: `/${reply.shortcut}`,
        detail: excerpt(text, 120),
        tag: reply.shared ? undefined : t("personal"),
        text,
      };
    });
}

/**
 * The focus stays in the composer, which names the active option as `ID-INDEX`.
 * @param {{id: string, label: string, suggestions?: Suggestion[], active: number, onChoose: (suggestion: Suggestion) => void}} props
 */
export function Suggestions({ id, label, suggestions, active, onChoose }) {
  return html`<div class="menu picker" onMouseDown=${(/** @type {Event} */ event) => event.preventDefault()}>
    <p class="row tight hint muted xs"><span class="grow medium">${label}</span><kbd>↑</kbd><kbd>↓</kbd><kbd>Enter</kbd></p>
    ${
      suggestions?.length
        ? html`<ul id=${id} role="listbox" aria-label=${label}>
          ${suggestions.map(
            (
              suggestion,
              at,
            ) => html`<li id="${id}-${at}" role="option" aria-selected=${at === active} onClick=${() => onChoose(suggestion)}>
              <p class="row"><b class="clip">${plain(suggestion.title)}</b>${suggestion.tag && html`<span class="badge outline end">${suggestion.tag}</span>`}</p>
              <p class="clip soft">${plain(suggestion.detail)}</p>
            </li>`,
          )}
        </ul>`
        : html`<p class="hint muted" role="status">${t(suggestions ? "noMatches" : "searching")}</p>`
    }
  </div>`;
}
