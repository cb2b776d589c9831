// An article with the vote on it. It covers the home view, which keeps what the customer has typed.

import { Markup } from "../../components/text/markup.js";
import { connection } from "../../lib/api/connection.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { stripBidiControls } from "../../lib/i18n.js";
import { html, useState } from "../../lib/preact.js";
import { focus } from "../extras/parts.js";
import { t as common } from "../messages.js";
import { IconButton, MinimizeButton, Problem, icon } from "../parts.js";
import { t } from "./messages.js";

/** @typedef {import("../session.js").Session} Session */

/** @param {{session: Session, articleId: string}} props */
function Vote({ session, articleId }) {
  const [vote, setVote] = useState(/** @type {boolean | undefined} */ (undefined));
  const action = useAction();
  /** @param {boolean} helpful */
  async function send(helpful) {
    await session.authorize();
    await connection.call("KnowledgeService/VoteArticle", { articleId, helpful }, { signal: session.signal });
    setVote(helpful);
  }
  /** @param {boolean} helpful */
  const button = (
    helpful,
  ) => html`<button type="button" class="btn" aria-pressed=${vote === helpful} aria-busy=${action.busy}
    onClick=${() => action.run(() => send(helpful))}>${vote === helpful && icon("check")}${t(helpful ? "yes" : "no")}</button>`;
  return html`<div class="vote stack" role="group" aria-label=${t("helped")}>
    <div class="row"><b class="grow" role="status">${t(vote === undefined ? "helped" : "thanks")}</b>${button(true)}${button(false)}</div>
    ${action.error && html`<${Problem} text=${t("failed")} />`}
  </div>`;
}

/** @param {{session: Session, article: knowledge.HelpArticle, onBack: () => void, onAsk: () => void}} props */
export function Article({ session, article: { articleId, title, language, url }, onBack, onAsk }) {
  const load = (/** @type {AbortSignal} */ signal) =>
    connection.call("KnowledgeService/GetHelpArticle", { articleId }, { signal, anonymous: true });
  const { data, error, reload } = useQuery(load, [articleId]);
  return html`<div class="help-article">
    <header class="row">
      <${IconButton} label=${common("back")} name="chevron-left" onClick=${onBack} /><b class="grow">${t("articles")}</b><${MinimizeButton} />
    </header>
    <article class="pane" tabindex="0" aria-busy=${!data && !error}>
      <h1 ref=${focus} class="wrap" tabindex="-1" lang=${language} dir="auto">${stripBidiControls(data?.article?.title ?? title)}</h1>
      ${data && html`<${Markup} nodes=${data.markup} lang=${language} url=${url} /><${Vote} session=${session} articleId=${articleId} />`}
      ${!data && !error && html`<span class="skeleton" /><span class="skeleton" />`}
      ${
        error &&
        (error.reason === "NOT_FOUND"
          ? html`<${Problem} text=${t("withdrawn")} />`
          : html`<${Problem} text=${t("failed")}><button type="button" class="btn small" onClick=${reload}>${common("retry")}</button><//>`)
      }
    </article>
    <button type="button" class="btn big" onClick=${onAsk}>${icon("message-square")}${t("stillNeedHelp")}</button>
  </div>`;
}
