// One article: its text, the state of its review, its votes and its versions. `?version=N` shows a published version.

import { route } from "../app/router.js";
import { icon } from "../components/icon.js";
import { Markup } from "../components/text/markup.js";
import { t as common } from "../components/messages.js";
import { Page } from "../components/page.js";
import { Empty, ErrorBanner, whenLoaded } from "../components/states.js";
import { MessageText, plain } from "../components/text/text.js";
import { languageName } from "../inbox/conversation/summary.js";
import { connection } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { Diff } from "../settings/routing/review.js";
import { Actions, restore } from "./actions.js";
import { asText, storedDraft, toFields } from "./draft.js";
import { t } from "./messages.js";
import { listLink, pathOf, stateBadges, visibilityBadge, votesText } from "./parts.js";

/** @typedef {import("./actions.js").Props & knowledge.GetArticleResponse & {version: number}} Props `version` is 0 for the newest content. */
/** @typedef {import("../lib/preact.js").Children} Children */

/** @param {string} title @param {Children} content */
const card = (title, content) =>
  html`<section class="card" aria-label=${title}><header><h2>${title}</h2></header><div class="body">${content}</div></section>`;

/** @param {string} tone @param {import("../components/icon.js").IconName} symbol @param {Children} text @param {Children} [action] */
const banner = (tone, symbol, text, action) =>
  html`<div class="banner ${tone}">${icon(symbol)}<p class="grow wrap">${text}</p>${action}</div>`;

/** @param {Props} props */
function Banners(props) {
  const {
    article: { articleId, state, publishedVersion, reviewNote },
    version,
  } = props;
  if (version > 0) {
    const isNewest = version === publishedVersion && state === "ARTICLE_STATE_PUBLISHED";
    return banner(
      "neutral",
      "history",
      t("viewingVersion", { version }),
      html`<a class="btn small" href=${pathOf(articleId)}>${t("showNewest")}</a>
        ${!isNewest && html`<button type="button" class="btn small" onClick=${() => restore(props, version)}>${t("restore")}</button>`}`,
    );
  }
  const readers = publishedVersion > 0 ? t("readersSee", { version: publishedVersion }) : t("notPublished");
  return html`${storedDraft(articleId) && banner("warn", "pencil", t("hasUnsaved"), html`<a class="btn small" href="${pathOf(articleId)}/edit">${t("resume")}</a>`)}
    ${state !== "ARTICLE_STATE_PUBLISHED" && banner("accent", "info", `${t(state === "ARTICLE_STATE_DRAFT" ? "isDraft" : "isInReview")} ${readers}`)}
    ${reviewNote && banner("warn", "undo-2", html`<strong>${t("changesRequested")}</strong> <${MessageText} text=${reviewNote} />`)}`;
}

/** What the draft changes in the published version. @param {Props} props */
function Changes({ article: { articleId, publishedVersion: version }, content }) {
  const query = useQuery(
    (signal) => connection.call("KnowledgeService/GetArticle", { articleId, version }, { signal }),
    [articleId, version],
  );
  return card(
    t("changesSince", { version }),
    whenLoaded(
      query,
      (published) => html`<${Diff} before=${asText(toFields(published.content))} after=${asText(toFields(content))} />`,
    ),
  );
}

/** @param {Props} props */
function Facts({ article, content, translations }) {
  /** @param {string} label @param {Children} value */
  const fact = (label, value) => value && html`<dt>${label}</dt><dd>${value}</dd>`;
  const translation = (/** @type {string} */ id) =>
    html`<a class="link" href=${pathOf(id)}>${languageName(id.slice(id.indexOf(".") + 1))}</a> `;
  return card(
    t("details"),
    html`<dl class="facts">
      ${fact(t("status"), stateBadges(article))}
      ${fact(t("visibility"), visibilityBadge(content.internal))}
      ${fact(t("category"), content.category && plain(content.category))}
      ${fact(t("language"), languageName(article.language))}
      ${fact(t("translations"), translations.length > 0 && html`<span class="links">${translations.map(translation)}</span>`)}
      ${fact(t("author"), plain(article.authorDisplayName || article.author))}
      ${fact(t("updated"), dateTime(article.updatedWallMs, { year: "numeric" }))}
      ${fact(t("helpful"), votesText(article) || t("noVotes"))}
      ${fact(
        t("source"),
        article.conversationId &&
          html`<a class="link" href="/inbox/all/${encodeURIComponent(article.conversationId)}">${common("openConversation")}</a>`,
      )}
      ${fact(t("helpCenter"), article.url && html`<a class="link" href=${article.url} target="_blank">${t("openPage")}</a>`)}
    </dl>`,
  );
}

/** @param {Props} props */
function Versions({ article, versions, version: shown }) {
  return card(
    t("versions"),
    html`<ul class="lines">${versions.map(
      ({ version, publisherDisplayName, publishedWallMs }) => html`<li key=${version}>
        <p class="row">
          <a class="link" href="${pathOf(article.articleId)}?version=${version}" aria-current=${version === shown ? "page" : undefined}>${t("version", { version })}</a>
          ${version === article.publishedVersion && html`<span class="badge ok">${t("ARTICLE_STATE_PUBLISHED")}</span>`}
        </p>
        <p class="muted sm">${dateTime(publishedWallMs, { year: "numeric" })} · ${plain(publisherDisplayName)}</p>
      </li>`,
    )}</ul>`,
  );
}

/** @param {Props} props */
function Body(props) {
  const { article, content, markup, versions, version } = props;
  const hasChanges = version === 0 && article.publishedVersion > 0 && article.state !== "ARTICLE_STATE_PUBLISHED";
  return html`<${Banners} ...${props} />
    <div class="columns">
      <div class="stack">
        <article class="card text">
          ${content.internal && banner("warn", "lock", t("internalText"))}
          <h2 class="headline" lang=${article.language}>${plain(content.title)}</h2>
          <${Markup} nodes=${markup} lang=${article.language} url=${article.url} />
        </article>
        ${hasChanges && html`<${Changes} ...${props} />`}
      </div>
      <div class="stack">
        <${Facts} ...${props} />
        ${versions.length > 0 && html`<${Versions} ...${props} />`}
        ${
          content.questions.length > 0 &&
          card(
            t("questions"),
            html`<ul class="lines soft" lang=${article.language}>${content.questions.map((text) => html`<li>${plain(text)}</li>`)}</ul>`,
          )
        }
      </div>
    </div>`;
}

/** @param {{id: string}} props */
export function ArticlePage({ id }) {
  const version = Number(/^\d{1,9}$/.exec(route.value.query.get("version") ?? "")?.[0] ?? 0);
  const query = useQuery(
    (signal) => connection.call("KnowledgeService/GetArticle", { articleId: id, version }, { signal }),
    [id, version],
  );
  const isGone = query.error?.reason === "NOT_FOUND";
  const { article, content } = query.data ?? {};
  const props = query.data &&
    article &&
    content &&
    !isGone && { ...query.data, article, content, version, reload: query.reload };
  return html`<${Page} title=${query.data?.content?.title ?? t("article")} parent=${listLink()}
    actions=${props && version === 0 && html`<${Actions} ...${props} />`}>
    ${
      isGone
        ? html`<${Empty} icon="book-open" tone="neutral" title=${t("notFound")} />`
        : whenLoaded(query, () => props && html`<${ErrorBanner} error=${query.error} /><${Body} ...${props} />`)
    }
  <//>`;
}
