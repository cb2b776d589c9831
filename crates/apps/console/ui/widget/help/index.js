// The search for help articles on the home view. `extras/help.js` loads this folder only if there are public articles.

import { connection, sleep } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { language, stripBidiControls } from "../../lib/i18n.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib/preact.js";
import { account } from "../host.js";
import { Problem, icon } from "../parts.js";
import { Article } from "./article.js";
import { t } from "./messages.js";

/** @typedef {import("../session.js").Session} Session */

const TYPING_MS = 250;

await Promise.all(
  ["../../components/text/markup.css", "./help.css"].map(
    (path) =>
      new Promise((resolve) => {
        document.head.append(
          Object.assign(document.createElement("link"), {
            rel: "stylesheet",
            href: import.meta.resolve(path),
            onload: resolve,
            onerror: resolve,
          }),
        );
      }),
  ),
);

/** Searches while the customer types, and keeps the previous results until the next ones arrive. @param {string} query */
function useResults(query) {
  const request = { account, query, language: language.value };
  const { data, error } = useQuery(
    async (signal) => {
      if (!query) return null;
      await sleep(TYPING_MS, signal);
      return (await connection.call("KnowledgeService/SearchHelp", request, { signal, anonymous: true })).articles;
    },
    [request],
  );
  const shown = useRef(data);
  if (data !== undefined || error) shown.current = data;
  return { results: query ? shown.current : null, error };
}

/** Returns a function that reports a finished query once, so that staff learn of it if it has no answer. */
function useReport() {
  const reported = useRef("");
  return (/** @type {string} */ query) => {
    if (!query || query === reported.current) return;
    reported.current = query;
    const request = { account, query, language: language.value, submitted: true };
    connection.call("KnowledgeService/SearchHelp", request, { anonymous: true }).catch(() => {});
  };
}

/** Scrolls the home view, but not the company's page, until the results show below the search field. @param {HTMLElement | null} box */
function reveal(box) {
  const home = box?.closest(".home");
  if (!box || !home) return;
  const [inner, outer] = [box.getBoundingClientRect(), home.getBoundingClientRect()];
  home.scrollBy(0, Math.max(0, Math.min(inner.bottom - outer.bottom, inner.top - outer.top)));
}

/** @param {{session: Session, popular: knowledge.HelpArticle[]}} props */
export function Search({ session, popular }) {
  const [text, setText] = useState("");
  const [opened, setOpened] = useState(/** @type {knowledge.HelpArticle | undefined} */ (undefined));
  /** What to do when the home view is visible again. */
  const afterClosing = useRef(() => {});
  const query = text.trim();
  const [{ results, error }, report] = [useResults(query), useReport()];
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => void (results && reveal(box.current)), [results]);
  useLayoutEffect(() => void (opened || afterClosing.current()), [opened]);

  /** Uses the home view's form, which asks for a name or an address if the company requires one. */
  function startChat() {
    const form = document.querySelector("form#start");
    if (form instanceof HTMLFormElement) form.requestSubmit();
    else document.querySelector(".home")?.scrollTo(0, 0);
  }
  function ask() {
    report(query);
    if (!session.draft.peek().includes(query)) session.draft.value = `${session.draft.peek()}\n${query}`.trim();
    if (!opened) return startChat();
    afterClosing.current = startChat;
    return setOpened(undefined);
  }
  /** @param {knowledge.HelpArticle} article @param {HTMLElement} button */
  function open(article, button) {
    afterClosing.current = () => button.focus();
    setOpened(article);
  }
  return html`<div ref=${box} class="box help">
      <form class="input" role="search" onSubmit=${(/** @type {Event} */ event) => {
        event.preventDefault();
        report(query);
      }}>
        <input type="search" enterkeyhint="search" autocomplete="off" maxlength="500" dir="auto" aria-label=${t("search")} placeholder=${t("search")}
          value=${text} onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => setText(event.currentTarget.value)}
          onBlur=${() => results?.length === 0 && report(query)} />
      </form>
      <p class=${results?.length === 0 ? "muted" : "sr"} role="status">${results && (results.length > 0 ? t("found", { count: results.length }) : t("noAnswer"))}</p>
      ${
        error
          ? html`<${Problem} text=${t("failed")} />`
          : html`<ul aria-label=${t("articles")}>
            ${(results ?? popular).map(
              (article) => html`<li key=${article.articleId}>
                <button type="button" class="row" onClick=${(/** @type {{currentTarget: HTMLElement}} */ event) => open(article, event.currentTarget)}>
                  <span class="grow wrap" lang=${article.language} dir="auto">${stripBidiControls(article.title)}</span>${icon("chevron-right", "s")}
                </button>
              </li>`,
            )}
          </ul>`
      }
      ${(results || error) && html`<button type="button" class="btn" onClick=${ask}>${icon("message-square")}${t("stillNeedHelp")}</button>`}
    </div>
    ${opened && html`<${Article} session=${session} article=${opened} onBack=${() => setOpened(undefined)} onAsk=${ask} />`}`;
}
