// The steps that take an article through review and publication.

import { navigate } from "../app/router.js";
import { me } from "../app/session.js";
import { field } from "../components/forms/draft.js";
import { confirmAction, showForm } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { toast, toastError } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { useAction } from "../lib/hooks.js";
import { LANGUAGES, staffLanguages } from "../lib/i18n.js";
import { html } from "../lib/preact.js";
import { startArticle, toFields } from "./draft.js";
import { t } from "./messages.js";
import { canPublish, pathOf } from "./parts.js";

/** @typedef {{article: knowledge.Article, content: knowledge.ArticleContent, translations: string[], reload: () => void}} Props */

/** Names the revision that the user is looking at. @param {knowledge.Article} article */
const target = ({ articleId, revision }) => ({ requestId: newId(), articleId, revision });

/**
 * Waits for a change and shows its result. After a conflict, the user must read the article again, so no dialog stays open.
 * @param {Promise<unknown>} call @param {string} confirmation @param {() => void} reload
 */
async function finish(call, confirmation, reload) {
  await call.then(
    () => toast(confirmation),
    (error) => {
      if (error.reason !== "CONFLICT") throw error;
      toast(t("changedMeanwhile"), "bad");
    },
  );
  reload();
}

/** Makes an earlier version's content the draft. @param {Props} props @param {number} version */
export function restore({ article, content, reload }, version) {
  const showDraft = () => {
    navigate(pathOf(article.articleId));
    reload();
  };
  showForm({
    title: t("restoreTitle", { version }),
    description: t("restoreText"),
    submitLabel: t("restore"),
    initial: {},
    fields: [],
    submit: () =>
      finish(connection.call("KnowledgeService/SaveArticle", { ...target(article), content }), t("saved"), showDraft),
  });
}

/** @param {Props} props */
export function Actions({ article, content, translations, reload }) {
  const { articleId, state, publishedVersion, slug } = article;
  const running = useAction();
  /** @param {knowledge.ArticleAction} action @param {string} confirmation */
  const change = (action, confirmation, note = "") =>
    finish(
      connection.call("KnowledgeService/ChangeArticle", { ...target(article), action, note }),
      confirmation,
      reload,
    );
  const submit = () => running.run(() => change("ARTICLE_ACTION_SUBMIT", t("submitted")).catch(toastError));
  const publish = () =>
    showForm({
      title: t("publishTitle"),
      description: t(content.internal ? "publishInternal" : "publishPublic"),
      submitLabel: t("publish"),
      initial: {},
      fields: [],
      submit: () => change("ARTICLE_ACTION_PUBLISH", t("published")),
    });
  const giveBack = () =>
    showForm({
      title: t("requestChanges"),
      submitLabel: t("requestChanges"),
      initial: { note: "" },
      fields: [field("note", t("reviewNote"), { kind: "textarea", attributes: { required: true, maxlength: 1000 } })],
      submit: ({ note }) => change("ARTICLE_ACTION_RETURN", t("returned"), note),
    });
  const remove = () =>
    finish(
      connection.call("KnowledgeService/DeleteArticle", target(article)).then(() => navigate("/knowledge")),
      t("deleted"),
      reload,
    );
  /** @param {"unpublish" | "discard" | "delete"} name @param {import("../components/icon.js").IconName} symbol @param {() => Promise<unknown>} run */
  const risky = (name, symbol, run) => ({
    label: t(name),
    icon: symbol,
    onSelect: () => confirmAction(t(name), t(`${name}Text`), t(name), run),
  });
  const candidates = [...staffLanguages(), ...Object.keys(LANGUAGES)];
  const language = candidates.find((tag) => ![articleId, ...translations].includes(`${slug}.${tag}`)) ?? "";
  const hasDraft = state !== "ARTICLE_STATE_PUBLISHED";
  /** @type {import("../components/menu.js").MenuItems} */
  const items = [
    { label: t("translate"), icon: "languages", onSelect: () => startArticle(toFields(content), { slug, language }) },
    hasDraft &&
      publishedVersion > 0 &&
      (canPublish() || article.author === me().name) &&
      risky("discard", "undo-2", () => change("ARTICLE_ACTION_DISCARD", t("discarded"))),
    canPublish() &&
      publishedVersion > 0 &&
      risky("unpublish", "eye", () => change("ARTICLE_ACTION_UNPUBLISH", t("unpublished"))),
    canPublish() && risky("delete", "trash-2", remove),
  ];
  return html`<a class="btn" href="${pathOf(articleId)}/edit">${icon("pencil")}${t("edit")}</a>
    ${
      state === "ARTICLE_STATE_DRAFT" &&
      html`<button type="button" class="btn ${canPublish() ? "" : "primary"}" aria-busy=${running.busy} onClick=${submit}>${t("submit")}</button>`
    }
    ${state === "ARTICLE_STATE_IN_REVIEW" && canPublish() && html`<button type="button" class="btn" onClick=${giveBack}>${t("requestChanges")}</button>`}
    ${hasDraft && canPublish() && html`<button type="button" class="btn primary" onClick=${publish}>${t("publish")}</button>`}
    <${Menu} class="btn square ghost" label=${t("moreActions")} items=${items}>${icon("ellipsis")}<//>`;
}
