// The form that writes a new article or changes an existing one.

import { navigate } from "../app/router.js";
import { Checkbox, Field } from "../components/forms/field.js";
import { confirmAction } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { t as common } from "../components/messages.js";
import { Page } from "../components/page.js";
import { ErrorBanner, whenLoaded } from "../components/states.js";
import { toast, toastError } from "../components/toast.js";
import { languageName } from "../inbox/conversation/summary.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { LANGUAGES } from "../lib/i18n.js";
import { html, useId, useMemo, useSignal, useState } from "../lib/preact.js";
import { Diff } from "../settings/routing/review.js";
import { BodyField, Preview } from "./body-field.js";
import { asText, blankDraft, draftOf, hasMarkers, rebase, storeDraft, storedDraft, toContent } from "./draft.js";
import { t } from "./messages.js";
import { canPublish, dismissSearches, listLink, pathOf } from "./parts.js";

/** @typedef {import("./draft.js").Draft} Draft */
/** @typedef {{currentTarget: HTMLInputElement}} ControlEvent */
/** Another person's change, as the article's text before and after it. @typedef {{name: string, before: string, after: string}} Conflict */

/** @param {HTMLElement | null} element */
const focus = (element) => element?.focus();

/** @param {Conflict} props */
function ConflictNotice({ name, before, after }) {
  return html`<div ref=${focus} class="banner warn conflict" role="alert" tabindex="-1">${icon("triangle-alert")}
    <div class="grow stack">
      <p class="wrap"><strong>${before === after ? t("conflictState") : t("conflict", { name })}</strong> ${t("conflictText")}</p>
      ${before !== after && html`<${Diff} before=${before} after=${after} />`}
    </div>
  </div>`;
}

/** @param {{draft: Draft, uploading: ReturnType<typeof useAction>, onChange: (changes: Partial<Draft>, fields?: Partial<Draft["fields"]>) => void}} props */
function Controls({ draft: { articleId, slug, language, fields }, uploading, onChange }) {
  const id = useId();
  const known = useQuery(
    (signal) => connection.call("KnowledgeService/ListArticles", { language, pageSize: 1 }, { signal }),
    [language],
  ).data;
  const languages = [...new Set([...Object.keys(LANGUAGES), ...(known?.languages ?? []), language])].filter(Boolean);
  /** @param {"title" | "category" | "questions"} name */
  const bind = (name) => ({
    label: t(name),
    value: fields[name],
    dir: "auto",
    lang: language,
    autocomplete: "off",
    onInput: (/** @type {ControlEvent} */ event) => onChange({}, { [name]: event.currentTarget.value }),
  });
  const markerError = (/** @type {string} */ text) => (hasMarkers(text) ? t("resolveMarkers") : undefined);
  return html`<div class="fields">
    <div class="full"><${Field} ...${bind("title")} required pattern=".*\\S.*" maxlength="200" /></div>
    <${Field} ...${bind("category")} maxlength="60" list=${id} />
    <datalist id=${id}>${known?.categories.map((category) => html`<option key=${category} value=${category} />`)}</datalist>
    <${Field} as="select" label=${t("language")} value=${language} required disabled=${!!articleId}
      onChange=${(/** @type {ControlEvent} */ event) => onChange({ language: event.currentTarget.value })}>
      ${!language && html`<option value="" />`}${languages.map((tag) => html`<option key=${tag} value=${tag}>${languageName(tag)}</option>`)}
    <//>
    <${Checkbox} label=${t("internalOnly")} checked=${fields.internal} onChange=${() => onChange({}, { internal: !fields.internal })} />
    <${BodyField} value=${fields.body} lang=${language} error=${markerError(fields.body)} uploading=${uploading}
      onChange=${(/** @type {string} */ body) => onChange({}, { body })} />
    <${Field} as="textarea" rows="4" ...${bind("questions")} hint=${t("questionsHint")} error=${markerError(fields.questions)} />
    ${
      !articleId &&
      html`<div class="full"><${Field} label=${t("slug")} hint=${t("slugHint")} value=${slug} pattern="[a-z0-9\\-]{1,64}" autocomplete="off"
        onInput=${(/** @type {ControlEvent} */ event) => onChange({ slug: event.currentTarget.value })} /></div>`
    }
  </div>`;
}

/** @param {{draftKey: string, initial: Draft}} props */
function Editor({ draftKey, initial }) {
  const current = useSignal(initial);
  const [conflict, setConflict] = useState(/** @type {Conflict | undefined} */ (undefined));
  const [saving, uploading, draft] = [useAction(), useAction(), current.value];
  const isChanged = (/** @type {Draft} */ { fields, base }) => asText(fields) !== asText(base);
  /** @param {Partial<Draft>} changes @param {Partial<Draft["fields"]>} [fields] */
  function update(changes, fields) {
    const next = { ...current.peek(), ...changes };
    current.value = { ...next, fields: { ...next.fields, ...fields } };
    storeDraft(draftKey, isChanged(current.peek()) ? current.peek() : undefined);
  }
  /** @param {string} articleId */
  function leave(articleId) {
    storeDraft(draftKey);
    navigate(articleId ? pathOf(articleId) : "/knowledge", { replace: true });
  }
  /** Keeps the user's text after a refusal, and prepares the next attempt. @param {ApiError} error */
  async function recover(error) {
    if (error.reason === "ALREADY_EXISTS") throw new ApiError({ message: t("slugTaken") });
    if (!draft.articleId || !["CONFLICT", "NOT_FOUND"].includes(error.reason)) throw error;
    const response = await connection
      .call("KnowledgeService/GetArticle", { articleId: draft.articleId })
      .catch((failure) => {
        if (failure.reason !== "NOT_FOUND") throw failure;
        update({ articleId: "", revision: "0", base: blankDraft().base });
        throw new ApiError({ message: t("deletedMeanwhile") });
      });
    const latest = draftOf(response);
    setConflict({
      name: response.article?.authorDisplayName ?? "",
      before: asText(draft.base),
      after: asText(latest.base),
    });
    update(rebase(current.peek(), latest));
  }
  /** @param {knowledge.ArticleAction} action @param {string} confirmation */
  async function save(action, confirmation) {
    const { articleId, revision, slug, language, conversationId, fields } = draft;
    if (uploading.busy) throw new ApiError({ message: t("stillUploading") });
    if (hasMarkers(fields.body) || hasMarkers(fields.questions)) throw new ApiError({ message: t("resolveMarkers") });
    const request = {
      requestId: newId(),
      content: toContent(fields),
      action,
      ...(articleId ? { articleId, revision } : { slug, language, conversationId }),
    };
    const response = await connection.call("KnowledgeService/SaveArticle", request).catch(recover);
    if (!response?.article) return;
    toast(confirmation);
    if (draft.answers) await dismissSearches(draft.answers).catch(toastError);
    leave(response.article.articleId);
  }
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    if (event.submitter?.getAttribute("name") !== "finish")
      void saving.run(() => save("ARTICLE_ACTION_UNSPECIFIED", t("saved")));
    else
      void saving.run(() =>
        canPublish() ? save("ARTICLE_ACTION_PUBLISH", t("published")) : save("ARTICLE_ACTION_SUBMIT", t("submitted")),
      );
  }
  const abandon = async () => leave(draft.articleId);
  const cancel = () =>
    isChanged(draft) ? confirmAction(t("abandon"), t("abandonText"), t("abandon"), abandon) : abandon();
  return html`<form class="stack writing" onSubmit=${submit}>
    ${draft.conversationId && html`<div class="banner warn">${icon("shield-check")}<p>${t("removePersonalData")}</p></div>`}
    ${conflict && html`<${ConflictNotice} key=${conflict} ...${conflict} />`}
    <div class="columns">
      <div class="card text"><${Controls} draft=${draft} uploading=${uploading} onChange=${update} /></div>
      <${Preview} title=${draft.fields.title} body=${draft.fields.body} lang=${draft.language} />
    </div>
    <div class="card submit">
      <${ErrorBanner} error=${saving.error} />
      <div class="row">
        <span class="grow muted">${isChanged(draft) && t("unsaved")}</span>
        <button type="button" class="btn ghost" onClick=${cancel}>${common("cancel")}</button>
        <button class="btn" aria-busy=${saving.busy}>${t("saveDraft")}</button>
        <button class="btn primary" name="finish" aria-busy=${saving.busy}>${t(canPublish() ? "publish" : "submit")}</button>
      </div>
    </div>
  </form>`;
}

/** @param {{draftKey: string}} props */
export function NewArticle({ draftKey }) {
  return html`<${Page} title=${t("newArticle")} parent=${listLink()}>
    <${Editor} draftKey=${draftKey} initial=${storedDraft(draftKey) ?? blankDraft()} />
  <//>`;
}

/** @param {{id: string}} props */
export function EditArticle({ id }) {
  const stored = useMemo(() => storedDraft(id), [id]);
  const query = useQuery(
    async (signal) =>
      stored ?? draftOf(await connection.call("KnowledgeService/GetArticle", { articleId: id }, { signal })),
    [id],
  );
  return html`<${Page} title=${t("editArticle")} parent=${listLink()}>
    ${whenLoaded(query, (initial) => html`<${Editor} draftKey=${id} initial=${initial} />`)}
  <//>`;
}
