// The screen's first page: the articles, with search and filters.

import { route, setQuery } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { AddressWarning } from "../cluster/address-warning.js";
import { Select } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { list, usePages } from "../components/list.js";
import { Page } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { languageName } from "../inbox/conversation/summary.js";
import { connection } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { language as pageLanguage, stripBidiControls } from "../lib/i18n.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import {
  STATES,
  SearchField,
  canPublish,
  listLink,
  pathOf,
  stateBadges,
  useSearch,
  visibilityBadge,
  votesText,
} from "./parts.js";

/** @typedef {{state?: knowledge.ArticleState, language: string, category: string, visibility: string}} Filter */

const RESULTS_MAX = 20;

/** @param {knowledge.Article} article @param {Filter} filter */
function matches(article, { state, language, category, visibility }) {
  return (
    (!state || article.state === state) &&
    (!language || article.language === language) &&
    (!category || article.category === category) &&
    (!visibility || article.internal === (visibility === "internal"))
  );
}

/**
 * @param {knowledge.Article[]} rows @param {boolean} isFiltered @param {import("../lib/preact.js").Children} footer
 * @param {() => Promise<{rows: knowledge.Article[]}>} [allRows]
 */
function table(rows, isFiltered, footer, allRows) {
  return list({
    label: t("articles"),
    rows,
    name: (article) => article.articleId,
    href: (article) => pathOf(article.articleId),
    columns: [
      [t("title"), (article) => article.title],
      [t("category"), (article) => article.category],
      [t("language"), (article) => languageName(article.language)],
      [t("visibility"), (article) => visibilityBadge(article.internal)],
      [t("status"), stateBadges],
      [t("helpful"), votesText],
      [t("updated"), (article) => dateTime(article.updatedWallMs)],
    ],
    empty: isFiltered
      ? { icon: "search", title: t("noMatches"), text: t("noMatchesText") }
      : { icon: "book-open", title: t("noArticles"), text: t("noArticlesText") },
    footer,
    allRows,
  });
}

/** @param {{filter: Filter}} props */
function Listing({ filter }) {
  const { state, language, category } = filter;
  const rowsOf = (/** @type {knowledge.ListArticlesResponse} */ page) =>
    page.articles.filter((article) => matches(article, filter));
  const { query, footer, allRows } = usePages(
    (pageToken, signal) =>
      connection.call("KnowledgeService/ListArticles", { state, language, category, pageToken }, { signal }),
    rowsOf,
  );
  return whenLoaded(query, (page) => table(rowsOf(page), Object.values(filter).some(Boolean), footer, allRows));
}

/** @param {{text: string, filter: Filter}} props */
function Results({ text, filter }) {
  return whenLoaded(
    useSearch({ query: text, language: filter.language || pageLanguage.value, limit: RESULTS_MAX }),
    (hits = []) => {
      const rows = hits.flatMap(({ article }) => (article && matches(article, filter) ? [article] : []));
      return table(
        rows,
        true,
        html`<footer class="muted" role="status">${t("found", { count: rows.length })}</footer>`,
      );
    },
  );
}

/** @param {{text: string, filter: Filter}} props */
function Filters({ text, filter }) {
  const request = { language: filter.language, pageSize: 1 };
  const known = useQuery(
    (signal) => connection.call("KnowledgeService/ListArticles", request, { signal }),
    [request],
  ).data;
  /** @template {string} Value @param {keyof Filter} name @param {string} label @param {readonly Value[]} values @param {(value: Value) => string} describe */
  function select(name, label, values, describe) {
    const options = [["", t("all")], ...values.map((value) => [value, describe(value)])];
    return html`<${Select} label=${label} value=${filter[name] ?? ""} options=${options} onChange=${(value) => setQuery({ [name]: value })} />`;
  }
  const including = (/** @type {string} */ selected, /** @type {string[]} */ values = []) =>
    [...new Set([...values, selected])].filter(Boolean);
  return html`<div class="filters" role="search">
    <${SearchField} value=${text} onChange=${(/** @type {string} */ q) => setQuery({ q })} />
    ${select("category", t("category"), including(filter.category, known?.categories), stripBidiControls)}
    ${select("language", t("language"), including(filter.language, known?.languages), languageName)}
    ${select("visibility", t("visibility"), /** @type {const} */ (["public", "internal"]), t)}
    ${select("state", t("status"), STATES, t)}
  </div>`;
}

export function ArticleList() {
  const get = (/** @type {string} */ name) => route.value.query.get(name) ?? "";
  const state = STATES.find((known) => known === get("state"));
  const filter = { state, language: get("language"), category: get("category"), visibility: get("visibility") };
  const actions = html`<a class="btn ghost" href="${connection.url.value}/help" target="_blank">${icon("external-link")}${t("helpCenter")}</a>
    ${canPublish() && html`<a class="btn" href="/knowledge/unanswered">${icon("search")}${t("unanswered")}</a>`}
    ${hasRole("ROLE_ADMIN") && html`<a class="btn" href="/settings/import?source=sitemap">${icon("globe")}${t("importSite")}</a>`}
    <a class="btn primary" href="/knowledge/new">${icon("plus")}${t("newArticle")}</a>`;
  return html`<${Page} title=${listLink().title} actions=${actions}>
    ${hasRole("ROLE_ADMIN") && html`<${AddressWarning} />`}
    <${Filters} text=${get("q")} filter=${filter} />
    ${get("q").trim() ? html`<${Results} text=${get("q").trim()} filter=${filter} />` : html`<${Listing} key=${JSON.stringify(filter)} filter=${filter} />`}
  <//>`;
}
