// The inbox's tab with articles: suggestions for the customer's latest messages, search, and inserting into the reply.
//
// Invariant: only the published version of a public article can be inserted.

import { icon } from "../components/icon.js";
import { Markup } from "../components/text/markup.js";
import { plain } from "../components/text/text.js";
import { Section, sectionBody } from "../inbox/conversation/section.js";
import { excerpt } from "../inbox/agent/work.js";
import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { stripBidiControls } from "../lib/i18n.js";
import { html, signal, useRef, useState } from "../lib/preact.js";
import { articleLanguage, startArticle } from "./draft.js";
import { t } from "./messages.js";
import { SearchField, pathOf, useSearch, useTypedQuery, visibilityBadge } from "./parts.js";

/**
 * What the customer and staff have written to each other. `conversationId` is set if the user handles a conversation.
 * @typedef {{conversationId?: string, language: string, questions: string[], replies: string[]}} Exchange
 */
/** Adds text to the reply. Absent if the user cannot reply. @typedef {((text: string) => void) | undefined} Insert */

const MESSAGES_USED = 3;
const QUERY_LENGTH_MAX = 500;
const SUGGESTIONS_MAX = 3;
const RESULTS_MAX = 10;
/** Fits a title, and a sample question in any script. */
const QUESTION_LENGTH_MAX = 160;

/** True if a search asks a language model. It is then too slow to be part of opening a thread. */
export const searchUsesModel = signal(false);

/**
 * Returns the suggestions for the customer's latest messages. While they are not shown, the thread has their number,
 * and nothing is searched.
 * @param {Exchange} exchange @param {boolean} isShown
 */
export function useSuggestedArticles({ conversationId, language, questions }, isShown) {
  const query = excerpt(questions.slice(-MESSAGES_USED).reverse().join("\n").trim(), QUERY_LENGTH_MAX);
  const isWanted = isShown || searchUsesModel.value;
  const request = { query, language, conversationId, limit: SUGGESTIONS_MAX };
  const search = useTypedQuery(
    async (signal) => {
      if (!query || !isWanted) return undefined;
      const { hits, semantic } = await connection.call("KnowledgeService/SearchArticles", request, { signal });
      searchUsesModel.value = semantic;
      return hits;
    },
    [request, isWanted],
  );
  return query ? search : { ...search, data: [] };
}

/** Opens the editor with the customer's first message and the staff's replies. @param {Exchange} exchange */
function propose({ conversationId, language, questions: [first = ""], replies }) {
  const question = excerpt(first.replace(/\s+/g, " "), QUESTION_LENGTH_MAX);
  startArticle(
    { title: question, questions: question, body: replies.join("\n\n") },
    { conversationId, language: articleLanguage(language) },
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

/** @param {{exchange: Exchange, suggestions: ReturnType<typeof useSearch>, onInsert: Insert}} props */
export function Articles({ exchange, suggestions, onInsert }) {
  const { conversationId, language } = exchange;
  const [text, setText] = useState("");
  const [opened, setOpened] = useState(/** @type {knowledge.Article | undefined} */ (undefined));
  const opener = useRef(/** @type {HTMLElement | null} */ (null));
  const query = text.trim();
  const found = useSearch({ query, language, conversationId, limit: RESULTS_MAX });
  const insert = onInsert && ((/** @type {string} */ addition) => onInsert(stripBidiControls(addition).trim()));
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
      <div class="part"><button type="button" class="btn" onClick=${() => propose(exchange)}>${icon("square-pen")}${t("propose")}</button></div>
    </div>
  </div>`;
}
