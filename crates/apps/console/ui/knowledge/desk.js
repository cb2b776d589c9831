// The desk's tab with articles: suggestions for the customer's latest messages, search, and inserting into the reply.
//
// Invariant: only the published version of a public article can be inserted.

import { icon } from "../components/icon.js";
import { Markup } from "../components/markup.js";
import { plain } from "../components/text.js";
import { Section, sectionBody } from "../conversations/section.js";
import { appendToReply } from "../desk/actions.js";
import { findWork } from "../desk/store.js";
import { excerpt, gist, isFromCustomer, stageOf } from "../desk/work.js";
import { connection } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { stripBidiControls } from "../lib/i18n.js";
import { computed, html, useMemo, useRef, useState } from "../lib/preact.js";
import { articleLanguage, startArticle } from "./draft.js";
import { t } from "./messages.js";
import { SearchField, pathOf, useSearch, visibilityBadge } from "./parts.js";

/** @typedef {import("../desk/work.js").Work} Work */
/** Adds text to the reply. Absent once the conversation has no composer. @typedef {((text: string) => void) | undefined} Insert */

const MESSAGES_USED = 3;
const QUERY_LENGTH_MAX = 500;
const SUGGESTIONS_MAX = 3;
const RESULTS_MAX = 10;
/** Fits a title, and a sample question in any script. */
const QUESTION_LENGTH_MAX = 160;

/** Returns the customer's latest messages, newest first. @param {Work} work */
function latestWords({ items }) {
  const texts = items
    .filter(isFromCustomer)
    .slice(-MESSAGES_USED)
    .reverse()
    .map(({ message }) => gist(message));
  return excerpt(texts.join("\n").trim(), QUERY_LENGTH_MAX);
}

/** Returns the suggestions for a conversation, or nothing if it is not on the user's desk. @param {api.ConversationSummary} conversation */
export function useSuggestedArticles({ conversationId, language }) {
  const query = useMemo(
    () =>
      computed(() => {
        const work = findWork(conversationId);
        return work && latestWords(work);
      }),
    [conversationId],
  ).value;
  const search = useSearch({ query, language, conversationId, limit: SUGGESTIONS_MAX });
  return query === undefined ? undefined : query ? search : { ...search, data: [] };
}

/** Opens the editor with the customer's first message and the staff's replies. Notes are left out. @param {Work} work */
function propose({ id, items, summary }) {
  const question = excerpt(gist(items.find(isFromCustomer)?.message).replace(/\s+/g, " "), QUESTION_LENGTH_MAX);
  const replies = items.flatMap(({ message }) =>
    message && /AGENT|SUPERVISOR/.test(message.author?.kind ?? "") ? [message.text] : [],
  );
  startArticle(
    { title: question, questions: question, body: replies.join("\n\n") },
    { conversationId: id, language: articleLanguage(summary.language) },
  );
}

/** @param {string} title @param {string} url @param {Insert} insert */
const linkButton = (title, url, insert) =>
  insert &&
  url &&
  html`<button type="button" class="btn small" onClick=${() => insert(`${title}\n${url}`)}>${icon("link")}${t("insertLink")}</button>`;

/** @param {HTMLElement | null} element */
const focus = (element) => element?.focus();

/** @param {{article: knowledge.Article, insert: Insert, onBack: () => void}} props */
function Reader({ article: { articleId, publishedVersion: version, title, language }, insert, onBack }) {
  const query = useQuery(
    (signal) => connection.call("KnowledgeService/GetArticle", { articleId, version }, { signal }),
    [articleId, version],
  );
  return html`<div class="part">
    <div class="row">
      <button type="button" ref=${focus} class="btn small" onClick=${onBack}>${icon("arrow-left")}${t("back")}</button>
      <a class="link sm end" href=${pathOf(articleId)}>${t("openInKnowledge")}</a>
    </div>
    <h2 class="name" lang=${language}>${plain(title)}</h2>
    ${sectionBody(
      query,
      ({ article, content, markup, text }) => html`${
        content?.internal || !article?.url
          ? html`<p class="banner warn sm">${icon("lock")}${t("internalText")}</p>`
          : insert &&
            html`<div class="row buttons">
                ${linkButton(title, article.url, insert)}
                <button type="button" class="btn small" onClick=${() => insert(text)}>${icon("file-text")}${t("insertText")}</button>
              </div>`
      }
        <${Markup} nodes=${markup} lang=${language} url=${article?.url} />`,
    )}
  </div>`;
}

/** @param {{hits: knowledge.ArticleHit[], insert: Insert, onOpen: (article: knowledge.Article, opener: HTMLElement) => void}} props */
function Hits({ hits, insert, onOpen }) {
  return html`<ul class="hits">${hits.map(
    ({ article, excerpt: start }) =>
      article &&
      html`<li key=${article.articleId} class=${article.internal ? "internal" : ""}>
        <button type="button" class="open" lang=${article.language}
          onClick=${(/** @type {{currentTarget: HTMLElement}} */ event) => onOpen(article, event.currentTarget)}>${plain(article.title)}</button>
        <p class="excerpt two-lines soft sm" lang=${article.language}>${plain(start)}</p>
        ${article.internal ? visibilityBadge(true) : linkButton(article.title, article.url, insert)}
      </li>`,
  )}</ul>`;
}

/** @param {{conversation: api.ConversationSummary, suggestions: ReturnType<typeof useSearch>}} props */
export function Articles({ conversation: { conversationId, language }, suggestions }) {
  const [text, setText] = useState("");
  const [opened, setOpened] = useState(/** @type {knowledge.Article | undefined} */ (undefined));
  const opener = useRef(/** @type {HTMLElement | null} */ (null));
  const [query, work] = [text.trim(), findWork(conversationId)];
  const found = useSearch({ query, language, conversationId, limit: RESULTS_MAX });
  if (!work) return null;
  const canReply = ["active", "onHold"].includes(stageOf(work));
  const insert = canReply
    ? (/** @type {string} */ addition) => appendToReply(conversationId, stripBidiControls(addition).trim())
    : undefined;
  /** @param {knowledge.Article} article @param {HTMLElement} button */
  const open = (article, button) => {
    opener.current = button;
    setOpened(article);
  };
  const close = () => {
    setOpened(undefined);
    requestAnimationFrame(() => opener.current?.focus());
  };
  return html`<div class="articles">
    ${opened && html`<${Reader} article=${opened} insert=${insert} onBack=${close} />`}
    <div hidden=${!!opened}>
      <div class="finder"><${SearchField} value=${text} onChange=${setText} /></div>
      <${Section} title=${t(query ? "results" : "suggested")}>
        ${sectionBody(query ? found : suggestions, (hits = []) =>
          hits.length > 0
            ? html`<${Hits} hits=${hits} insert=${insert} onOpen=${open} />`
            : html`<p class="muted" role="status">${t(query ? "noMatches" : "noSuggestions")}</p>`,
        )}
      <//>
      <div class="part"><button type="button" class="btn" onClick=${() => propose(work)}>${icon("square-pen")}${t("propose")}</button></div>
    </div>
  </div>`;
}
