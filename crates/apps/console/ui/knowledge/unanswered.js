// What customers asked without getting an answer, in groups that an editor turns into an article or sample questions.

import { Dialog } from "../components/dialog.js";
import { Select } from "../components/forms/field.js";
import { confirmAction } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { list } from "../components/list.js";
import { Page } from "../components/page.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime, number } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { articleLanguage, startArticle } from "./draft.js";
import { t } from "./messages.js";
import { SearchField, dismissSearches, listLink, useSearch } from "./parts.js";

/** @typedef {knowledge.FailedSearchGroup} Group */
/** @typedef {{query: string, text: string, isUsed: boolean}} Question */

const SHOWN_SIMILAR_MAX = 3;
/** An article has at most 250 sample questions, and the most frequent ones help the most. */
const PRESELECTED_MAX = 50;

/** @param {Group} group */
const queriesOf = (group) => group.searches.map((search) => search.query);

/** @param {Group} group */
const nameOf = (group) => group.searches[0]?.query ?? "";

/** Adds sample questions. A pending draft keeps its state, so that its other changes are not published unseen. @param {string} articleId @param {string[]} questions */
async function addQuestions(articleId, questions) {
  const { article, content } = await connection.call("KnowledgeService/GetArticle", { articleId });
  if (!article || !content) return;
  const isPublished = article.state === "ARTICLE_STATE_PUBLISHED";
  const keepState = article.state === "ARTICLE_STATE_IN_REVIEW" ? "ARTICLE_ACTION_SUBMIT" : undefined;
  await connection.call("KnowledgeService/SaveArticle", {
    requestId: newId(),
    articleId,
    revision: article.revision,
    content: { ...content, questions: [...new Set([...content.questions, ...questions])] },
    action: isPublished ? "ARTICLE_ACTION_PUBLISH" : keepState,
  });
  toast(t(isPublished ? "questionsPublished" : "questionsInDraft"));
}

/** @param {{questions: Question[], onChange: (questions: Question[]) => void}} props */
function Questions({ questions, onChange }) {
  /** @param {Question} changed @param {Partial<Question>} changes */
  const update = (changed, changes) =>
    onChange(questions.map((question) => (question === changed ? { ...question, ...changes } : question)));
  return html`<div class="stack" role="group" aria-label=${t("questions")}>${questions.map(
    (question) => html`<div key=${question.query} class="row">
      <label class="checkbox"><input type="checkbox" aria-label=${t("useQuestion", { question: question.query })} checked=${question.isUsed}
        onChange=${() => update(question, { isUsed: !question.isUsed })} /></label>
      <label class="input grow"><input dir="auto" maxlength="200" autocomplete="off" value=${question.text} disabled=${!question.isUsed}
        aria-label=${t("editQuestion", { question: question.query })}
        onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => update(question, { text: event.currentTarget.value })} /></label>
    </div>`,
  )}</div>`;
}

/** @param {{group: Group, onDone: () => void, onClose: () => void}} props */
function AnswerDialog({ group, onDone, onClose }) {
  const language = articleLanguage(group.searches[0]?.language ?? "");
  const [questions, setQuestions] = useState(
    queriesOf(group).map((query, at) => ({ query, text: query, isUsed: at < PRESELECTED_MAX })),
  );
  const [search, setSearch] = useState("");
  const [chosen, setChosen] = useState("");
  const hits = useSearch({ query: search.trim(), language }).data;
  const nearest = group.nearestArticleId ? [[group.nearestArticleId, group.nearestArticleTitle]] : [];
  const found = hits?.flatMap(({ article }) =>
    article && !article.internal ? [[article.articleId, article.title]] : [],
  );
  const options = [["", t("newArticle")], ...(found ?? nearest)];
  const articleId = options.some(([id]) => id === chosen) ? chosen : "";
  const selected = questions.filter(({ text, isUsed }) => isUsed && text.trim());
  const used = selected.map(({ text }) => text.trim());
  const answers = selected.map(({ query }) => query);
  async function submit() {
    if (!articleId) return startArticle({ title: used[0], questions: used.join("\n") }, { language, answers });
    await addQuestions(articleId, used);
    await dismissSearches(answers);
    onDone();
  }
  return html`<${Dialog} title=${t("answerGroup")} description=${t("answerGroupText")} wide disabled=${used.length === 0}
    submitLabel=${t(articleId ? "addQuestions" : "write")} onSubmit=${submit} onClose=${onClose}>
    <div class="banner warn">${icon("shield-check")}<p>${t("checkQuestions")}</p></div>
    <${Questions} questions=${questions} onChange=${setQuestions} />
    <${Select} label=${t("article")} value=${articleId} options=${options} onChange=${setChosen} />
    <${SearchField} value=${search} onChange=${setSearch} />
  <//>`;
}

/** @param {Group} group */
function similarText(group) {
  const others = queriesOf(group).slice(1);
  const rest = others.length - SHOWN_SIMILAR_MAX;
  return [...others.slice(0, SHOWN_SIMILAR_MAX), ...(rest > 0 ? [`+${number(rest)}`] : [])].join(" · ");
}

export function Unanswered() {
  const query = useQuery((signal) => connection.call("KnowledgeService/ListFailedSearches", {}, { signal }), []);
  const [opened, setOpened] = useState(/** @type {Group | undefined} */ (undefined));
  /** @param {Group} group */
  const dismiss = (group) =>
    confirmAction(t("dismiss"), t("dismissText", { count: queriesOf(group).length }), t("dismiss"), () =>
      dismissSearches(queriesOf(group)).then(query.reload),
    );
  /** @param {Group} group */
  const answerButton = (group) =>
    html`<button type="button" class="btn small" onClick=${() => setOpened(group)}>${t("answer")}</button>`;
  return html`<${Page} title=${t("unanswered")} text=${t("unansweredText")} parent=${listLink()}>
    ${whenLoaded(
      query,
      ({ groups, missingCells }) =>
        html`<${PartialBanner} cells=${missingCells} />${list({
          label: t("unanswered"),
          rows: groups,
          name: nameOf,
          columns: [
            [t("searchedFor"), nameOf],
            [t("similarQuestions"), similarText],
            [t("times"), (group) => number(group.count)],
            [
              t("lastAsked"),
              (group) => dateTime(Math.max(...group.searches.map((search) => Number(search.lastWallMs)))),
            ],
            [t("nearestArticle"), (group) => group.nearestArticleTitle],
            [t("nextStep"), answerButton],
          ],
          actions: (group) => [{ label: t("dismiss"), icon: "trash-2", onSelect: () => dismiss(group) }],
          empty: { icon: "circle-check", title: t("noUnanswered") },
        })}`,
    )}
    ${opened && html`<${AnswerDialog} group=${opened} onDone=${query.reload} onClose=${() => setOpened(undefined)} />`}
  <//>`;
}
