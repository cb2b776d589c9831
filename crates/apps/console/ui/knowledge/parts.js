// The small pieces that the knowledge screen and its part of the desk share.

import { hasRole } from "../app/session.js";
import { icon } from "../components/icon.js";
import { connection, sleep } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useRef } from "../lib/preact.js";
import { LISTS } from "../lib/server.js";
import { t } from "./messages.js";

export const STATES = LISTS["knowledge.ArticleState"];
const TYPING_MS = 250;

export const canPublish = () => hasRole("ROLE_SUPERVISOR");

/** @param {string} articleId */
export const pathOf = (articleId) => `/knowledge/${encodeURIComponent(articleId)}`;

/** The pages' link to the list. */
export const listLink = () => ({ href: "/knowledge", title: t("knowledgeBase") });

/** Removes queries from the unanswered ones. @param {string[]} queries */
export const dismissSearches = (queries) => connection.call("KnowledgeService/DismissFailedSearches", { queries });

/** @param {boolean} isInternal */
export function visibilityBadge(isInternal) {
  return html`<span class="badge ${isInternal ? "warn" : "outline"}">${icon(isInternal ? "lock" : "globe")}${t(isInternal ? "internal" : "public")}</span>`;
}

/** An article with a draft can also have a published version, and then has both badges. @param {knowledge.Article} article */
export function stateBadges({ state, publishedVersion }) {
  return html`<span class="row tight">
    ${publishedVersion > 0 && html`<span class="badge ok">${t("ARTICLE_STATE_PUBLISHED")}</span>`}
    ${state === "ARTICLE_STATE_DRAFT" && html`<span class="badge">${t(state)}</span>`}
    ${state === "ARTICLE_STATE_IN_REVIEW" && html`<span class="badge accent">${t(state)}</span>`}
  </span>`;
}

/** @param {knowledge.Article} article */
export function votesText({ helpfulVotes, unhelpfulVotes }) {
  const total = helpfulVotes + unhelpfulVotes;
  return total > 0 ? t("votes", { helpful: helpfulVotes, total }) : "";
}

/**
 * Like `useQuery`, for inputs that change while the user types. It waits for a pause, and keeps the previous data until then.
 * @template T @param {(signal: AbortSignal) => Promise<T>} load @param {unknown[]} inputs @returns {import("../lib/hooks.js").Query<T>}
 */
export function useTypedQuery(load, inputs) {
  const query = useQuery(
    (signal) => sleep(TYPING_MS, signal).then(async () => ({ value: await load(signal) })),
    inputs,
  );
  const shown = useRef(query.data?.value);
  if (query.data || query.error) shown.current = query.data?.value;
  return { ...query, data: shown.current };
}

/** Searches the published articles. An empty query has no data. @param {Partial<knowledge.SearchArticlesRequest>} request */
export function useSearch(request) {
  return useTypedQuery(
    async (signal) =>
      request.query ? (await connection.call("KnowledgeService/SearchArticles", request, { signal })).hits : undefined,
    [request],
  );
}

/** @param {{value: string, onChange: (text: string) => void}} props */
export function SearchField({ value, onChange }) {
  return html`<label class="input">${icon("search", "s")}
    <input type="search" autocomplete="off" maxlength="500" dir="auto" aria-label=${t("search")} placeholder=${t("search")} value=${value}
      onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => onChange(event.currentTarget.value)} />
  </label>`;
}
