// The editor's Markdown field, with image upload, and its preview.

import { icon } from "../components/icon.js";
import { Markup } from "../components/text/markup.js";
import { ErrorBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { ApiError } from "../lib/api/connect.js";
import { connection } from "../lib/api/connection.js";
import { html, useId, useRef } from "../lib/preact.js";
import { LIMITS, LISTS } from "../lib/server.js";
import { hasMarkers } from "./draft.js";
import { t } from "./messages.js";
import { useTypedQuery } from "./parts.js";

const IMAGE_TYPES = /** @type {readonly string[]} */ (LISTS["attachments.INLINE_TYPES"]);
const IMAGE_BYTES_MAX = LIMITS["knowledge.IMAGE_BYTES_MAX"];
const UPLOAD_MS = 30_000;

/** Stores an image, and returns the Markdown that shows it. @param {File} file */
async function upload(file) {
  const buffer =
    IMAGE_TYPES.includes(file.type) &&
    file.size <= IMAGE_BYTES_MAX &&
    (await file.arrayBuffer().catch(() => undefined));
  if (!buffer) throw new ApiError({ message: t("imageRefused") });
  const data = btoa(Array.from(new Uint8Array(buffer), (byte) => String.fromCharCode(byte)).join(""));
  const { path } = await connection.call("KnowledgeService/UploadArticleImage", { data }, { timeoutMs: UPLOAD_MS });
  return `![${file.name
    .replace(/\.\w+$/, "")
    .replace(/[^\p{L}\p{N}]+/gu, " ")
    .trim()}](${path})`;
}

/**
 * `uploading` belongs to the form, which must not be saved before the image is in the text.
 * @param {{value: string, lang: string, error?: string, uploading: ReturnType<typeof import("../lib/hooks.js").useAction>,
 *   onChange: (body: string) => void}} props
 */
export function BodyField({ value, lang, error, uploading, onChange }) {
  const [id, field] = [useId(), useRef(/** @type {HTMLTextAreaElement | null} */ (null))];
  /** @param {File} [file] */
  const addImage = (file) =>
    file &&
    uploading.run(async () => {
      const markdown = await upload(file);
      if (!field.current) return;
      field.current.setRangeText(`\n\n${markdown}\n\n`, field.current.selectionEnd, field.current.selectionEnd, "end");
      field.current.focus();
      onChange(field.current.value);
    });
  /** @param {{currentTarget: HTMLInputElement}} event */
  function onChosen({ currentTarget: input }) {
    void addImage(input.files?.[0]);
    input.value = "";
  }
  /** Office programs copy text together with a picture of it. @param {ClipboardEvent} event */
  const onPaste = ({ clipboardData: data }) => data?.getData("text/plain") || addImage(data?.files[0]);
  return html`<div class="field full">
    <div class="row">
      <label for=${id} class="grow">${t("text")}</label>
      <label class="btn small upload" aria-busy=${uploading.busy}>${icon("image")}${t(uploading.busy ? "uploading" : "addImage")}
        <input class="sr" type="file" accept=${IMAGE_TYPES.join()} disabled=${uploading.busy} onChange=${onChosen} />
      </label>
    </div>
    <${ErrorBanner} error=${uploading.error} />
    <span class="input">
      <textarea ref=${field} id=${id} class="markdown" rows="14" required dir="auto" lang=${lang} value=${value} aria-describedby="${id}-note"
        aria-invalid=${error ? "true" : undefined} onPaste=${onPaste} onInput=${() => onChange(field.current?.value ?? "")} />
    </span>
    <small id="${id}-note" class=${error ? "toned bad" : "muted"}>${error || t("textHint")}</small>
  </div>`;
}

/** @param {{title: string, body: string, lang: string}} props */
export function Preview({ title, body, lang }) {
  const query = useTypedQuery(
    (signal) => connection.call("KnowledgeService/PreviewArticle", { body }, { signal }),
    [body],
  );
  return html`<section class="card text preview" aria-label=${t("preview")} tabindex="0">
    <p class="row tight muted sm medium">${icon("eye", "s")}${t("preview")}</p>
    <h2 class="headline ${title.trim() ? "" : "muted"}" lang=${lang}>${plain(title.trim() || t("title"))}</h2>
    ${
      hasMarkers(body)
        ? html`<p class="soft">${t("resolveMarkers")}</p>`
        : whenLoaded(query, ({ markup }) => html`<${Markup} nodes=${markup} lang=${lang} />`)
    }
  </section>`;
}
