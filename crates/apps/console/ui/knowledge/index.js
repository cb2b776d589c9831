// The knowledge screen: `/knowledge`, `/knowledge/unanswered`, `/knowledge/new`, `/knowledge/ID` and `/knowledge/ID/edit`.

import { route } from "../app/router.js";
import { CurrentDialog, showDialog } from "../components/form-dialogs.js";
import { html, useEffect, useRef } from "../lib/preact.js";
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
  const [path, root] = [`${id}/${action}`, useRef(/** @type {HTMLElement | null} */ (null))];
  useEffect(() => {
    // The link or button that led here is gone.
    if (document.activeElement === document.body) root.current?.querySelector("h1")?.focus();
    return () => showDialog();
  }, [path]);
  return html`<main ref=${root} class="page-layout knowledge">
    <${CurrentPage} key=${path} id=${id} action=${action} /><${CurrentDialog} />
  </main>`;
}
