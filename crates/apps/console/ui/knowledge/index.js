// The knowledge screen: `/knowledge`, `/knowledge/unanswered`, `/knowledge/new`, `/knowledge/ID` and `/knowledge/ID/edit`.

import { route } from "../app/router.js";
import { PageScreen } from "../components/page.js";
import { html } from "../lib/preact.js";
import { ArticlePage } from "./article.js";
import { EditArticle, NewArticle } from "./editor.js";
import { ArticleList } from "./list.js";
import { Unanswered } from "./unanswered.js";

/** An article's ID contains a dot, so it is never the name of a page. @param {{id?: string, action?: string}} props */
function CurrentPage({ id, action }) {
  const draftKey = route.value.query.get("draft") ?? "new";
  if (!id) return html`<${ArticleList} />`;
  if (id === "unanswered") return html`<${Unanswered} />`;
  if (id === "new") return html`<${NewArticle} key=${draftKey} draftKey=${draftKey} />`;
  return html`<${action === "edit" ? EditArticle : ArticlePage} id=${id} />`;
}

export function Screen() {
  const [, id, action] = route.value.segments;
  const path = `${id}/${action}`;
  return html`<${PageScreen} class="full-width knowledge" path=${path}><${CurrentPage} key=${path} id=${id} action=${action} /><//>`;
}
