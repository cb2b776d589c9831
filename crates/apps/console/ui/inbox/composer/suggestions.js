// The list above the composer that completes `/` to a canned reply and `@` to a colleague.

import { me } from "../../app/session.js";
import { plain, stripFormatting } from "../../components/text/text.js";
import { connection, sleep } from "../../lib/api/connection.js";
import { isSendKey, useQuery } from "../../lib/hooks.js";
import { mentionOf, siteName, teamName } from "../../lib/names.js";
import { html, useId, useState } from "../../lib/preact.js";
import { cannedReplies } from "../catalog.js";
import { insertCannedReply } from "./canned.js";
import { fillVariables, matchReplies } from "./completion.js";
import { t } from "../messages.js";
import { agent } from "../agent/store.js";
import { excerpt } from "../agent/work.js";

/** `reply`, or else `text`, replaces the word at the caret. @typedef {{title: string, detail: string, tag?: string, text: string, reply?: desk.CannedReply}} Suggestion */

const SUGGESTIONS_MAX = 6;
/** How long typing must pause before the directory is searched. */
export const SEARCH_DELAY_MS = 120;

const ownName = () => agent.value?.displayName || me().displayName;

/**
 * @param {import("./completion.js").Trigger | undefined} trigger @param {import("./completion.js").Variables} variables
 * @param {boolean} acceptsFiles @returns {Suggestion[] | undefined} Undefined while they load.
 */
function useSuggestions(trigger, variables, acceptsFiles) {
  const query = trigger?.sign === "@" ? trigger.query : undefined;
  const directory = useQuery(
    async (signal) => {
      if (query === undefined) return undefined;
      await sleep(SEARCH_DELAY_MS, signal);
      return connection.call("DeskService/GetDirectory", { query }, { signal });
    },
    [query],
  );
  if (!trigger || directory.error) return [];
  if (trigger.sign === "@") {
    const users = directory.data?.colleagues.filter(({ user }) => user).slice(0, SUGGESTIONS_MAX);
    return users?.map(({ user, displayName, team, site }) => ({
      title: displayName || user,
      detail: [teamName(team), siteName(site)].filter(Boolean).join(" · "),
      text: `${mentionOf(user)} `,
    }));
  }
  return matchReplies(cannedReplies.value, trigger.query)
    .filter(({ files }) => acceptsFiles || files.length === 0)
    .slice(0, SUGGESTIONS_MAX)
    .map((reply) => {
      const text = fillVariables(reply.text, variables, ownName());
      return {
        title: `/${reply.shortcut}`,
        detail: excerpt([stripFormatting(text), ...reply.files.map(({ name }) => `[${name}]`)].join(" "), 120),
        tag: reply.shared ? undefined : t("personal"),
        text,
        reply,
      };
    });
}

/**
 * The focus stays in the composer, which names the active option as `ID-INDEX`.
 * @param {{id: string, label: string, suggestions?: Suggestion[], active: number, onChoose: (suggestion: Suggestion) => void}} props
 */
function Suggestions({ id, label, suggestions, active, onChoose }) {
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

/**
 * Completes `/` to a canned reply, and in a note `@` to a colleague.
 * @param {import("./completion.js").Variables} variables @param {boolean} isNote @param {import("./tools.js").HandleRef} handle
 * @param {import("./field.js").OnFiles} [onFiles] Without it, the replies that have files are not offered.
 */
export function useCompletion(variables, isNote, handle, onFiles) {
  const listId = useId();
  const [trigger, setTrigger] = useState(/** @type {import("./completion.js").Trigger | undefined} */ (undefined));
  const [highlighted, setHighlighted] = useState(0);
  const suggestions = useSuggestions(trigger, variables, !!onFiles);
  const count = suggestions?.length ?? 0;
  const active = Math.min(highlighted, count - 1);
  /** @param {typeof trigger} [found] */
  function show(found) {
    setTrigger(found?.sign === "@" && !isNote ? undefined : found);
    setHighlighted(0);
  }
  /** @param {Suggestion} suggestion */
  function choose({ text, reply }) {
    const field = handle.current;
    /** @param {string} written @param {(value: string) => string} [encode] */
    const fill = (written, encode) => fillVariables(written, variables, ownName(), encode);
    if (field && reply) insertCannedReply(reply, fill, { field, trigger, onFiles });
    else field?.insert(text, trigger);
    show();
    handle.current?.selectVariable();
  }
  /** Returns true if the list has used the key. @param {KeyboardEvent} event */
  function takeKey(event) {
    const chosen = suggestions?.[active];
    const step = { ArrowDown: 1, ArrowUp: count - 1 }[event.key];
    if (chosen && step !== undefined) setHighlighted((active + step) % count);
    else if (chosen && (isSendKey(event) || (event.key === "Tab" && !event.shiftKey))) choose(chosen);
    else if (trigger && event.key === "Escape") show();
    else {
      if (/^(Arrow|Home|End)/.test(event.key)) show();
      // An Enter that was meant for a list that is still loading must not send.
      return !suggestions && isSendKey(event);
    }
    return true;
  }
  const list =
    trigger &&
    html`<${Suggestions} id=${listId} label=${t(trigger.sign === "/" ? "cannedReplies" : "colleagues")}
      suggestions=${suggestions} active=${active} onChoose=${choose} />`;
  const aria = {
    "aria-autocomplete": "list",
    "aria-controls": active >= 0 ? listId : undefined,
    "aria-activedescendant": active >= 0 ? `${listId}-${active}` : undefined,
  };
  return { list, aria, show, takeKey };
}
