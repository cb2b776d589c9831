// What the user has typed in the editor, and how it moves to a newer revision after a conflict.
//
// Invariant: the input stays in the tab's storage until it is saved or cancelled, so a reload or a visit to the desk loses nothing.

import { navigate } from "../app/router.js";
import { me } from "../app/session.js";
import { newId } from "../lib/api/connection.js";
import { language, matchLanguage } from "../lib/i18n.js";
import { load, save } from "../lib/storage.js";
import { merge } from "../settings/routing/diff.js";
import { t } from "./messages.js";

/** An article's content, with one sample question on each line. @typedef {Omit<knowledge.ArticleContent, "questions"> & {questions: string}} Fields */
/**
 * @typedef {object} Draft
 * @property {string} articleId Empty for a new article.
 * @property {Int64} revision The revision that `base` was read at.
 * @property {Fields} base
 * @property {Fields} fields
 * @property {string} slug
 * @property {string} language
 * @property {string} conversationId The conversation that the text is copied from.
 * @property {string[]} [answers] The unanswered queries that leave their list when the article is saved.
 */

const BLANK = /** @type {Fields} */ ({ title: "", body: "", category: "", questions: "", internal: false });

const storageKey = (/** @type {string} */ key) => `knowledge.${me().name}/${key}`;

/** @param {string} key An article's ID, or a new article's key. */
export const storedDraft = (key) =>
  load(storageKey(key), /** @type {Draft | undefined} */ (undefined), "sessionStorage");

/** Stores a draft, or forgets it. @param {string} key @param {Draft} [draft] */
export const storeDraft = (key, draft) => save(storageKey(key), draft, "sessionStorage");

/** @returns {Draft} */
export const blankDraft = () => ({
  articleId: "",
  revision: "0",
  base: BLANK,
  fields: BLANK,
  slug: "",
  language: language.value,
  conversationId: "",
});

/** @param {knowledge.ArticleContent} [content] @returns {Fields} */
export const toFields = (content) => (content ? { ...content, questions: content.questions.join("\n") } : BLANK);

/** @param {Fields} fields @returns {knowledge.ArticleContent} */
export function toContent({ title, body, category, questions, internal }) {
  const lines = questions
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);
  return { title: title.trim(), body, category: category.trim(), questions: lines, internal };
}

/** @param {knowledge.GetArticleResponse} response @returns {Draft} */
export function draftOf({ article, content }) {
  const { articleId, revision, slug, language } = /** @type {knowledge.Article} */ (article);
  return {
    articleId,
    revision,
    slug,
    language,
    conversationId: "",
    base: toFields(content),
    fields: toFields(content),
  };
}

/** Converts a customer's language tag, such as `zh-TW` or `fr-CA`, to the one that articles use. @param {string} tag */
export function articleLanguage(tag) {
  const primary = /^[a-z]{2,3}(?![a-z])/i.exec(tag)?.[0].toLowerCase();
  return primary === "zh" ? matchLanguage([tag]) : (primary ?? language.value);
}

/**
 * Opens the editor with a new article that is partly filled in. The text can be a customer's, so it stays out of the URL.
 * @param {Partial<Fields>} fields @param {Partial<Draft>} rest
 */
export function startArticle(fields, rest) {
  const key = newId();
  storeDraft(key, { ...blankDraft(), ...rest, fields: { ...BLANK, ...fields } });
  navigate(`/knowledge/new?draft=${key}`);
}

/** Applies the user's changes to a newer revision. Where both changed the title or the category, the user's stays. @param {Draft} draft @param {Draft} latest @returns {Draft} */
export function rebase({ base, fields: mine }, latest) {
  const [theirs, labels] = [latest.base, { mine: t("yourText"), theirs: t("theirText") }];
  /** @template {keyof Fields} Name @param {Name} name */
  const pick = (name) => (mine[name] === base[name] ? theirs[name] : mine[name]);
  /** @param {"body" | "questions"} name */
  const combine = (name) =>
    [mine[name], theirs[name]].includes(base[name]) ? pick(name) : merge(base[name], mine[name], theirs[name], labels);
  const fields = {
    title: pick("title"),
    category: pick("category"),
    internal: pick("internal"),
    body: combine("body"),
    questions: combine("questions"),
  };
  return { ...latest, fields };
}

/** Returns true if a text still has both versions of a line that two people changed. @param {string} text */
export const hasMarkers = (text) => /^(<{7}|>{7}) /m.test(text);

/** Returns all fields as one text, for comparing two versions. @param {Fields} fields */
export function asText({ title, category, internal, body, questions }) {
  const head = [
    `${t("title")}: ${title}`,
    `${t("category")}: ${category}`,
    `${t("visibility")}: ${t(internal ? "internal" : "public")}`,
  ];
  return [...head, "", body.trimEnd(), "", `${t("questions")}:`, questions].join("\n");
}
