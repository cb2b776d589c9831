// The files in the composer, and the ways to add them.

import { icon } from "../../../components/icon.js";
import { plain } from "../../../components/text/text.js";
import { fileSize, isImage } from "../../../lib/api/attachments.js";
import { html, useEffect, useRef, useState } from "../../../lib/preact.js";
import { t } from "../../messages.js";
import { draftFiles, setDraftFiles } from "../../thread/saved.js";
import { dismissProblems, problemsOf, uploadsOf } from "./uploads.js";

/** @typedef {(files: File[]) => void} OnFiles */

/** Accepts files that are dropped anywhere on the page, and returns true while some are dragged over it. @param {OnFiles} onFiles */
export function useDroppedFiles(onFiles) {
  const [isDragging, setDragging] = useState(false);
  const latest = useRef(onFiles);
  latest.current = onFiles;
  useEffect(() => {
    const controller = new AbortController();
    /** @param {DragEvent} event */
    function onDrag(event) {
      if (!event.dataTransfer?.types.includes("Files")) return;
      // Otherwise, the browser would leave the console to show the file.
      event.preventDefault();
      const isAccepted = !document.querySelector("dialog[open]");
      setDragging(isAccepted && event.type === "dragover");
      if (isAccepted && event.type === "drop") latest.current([...event.dataTransfer.files]);
    }
    const options = { signal: controller.signal };
    addEventListener("dragover", onDrag, options);
    addEventListener("drop", onDrag, options);
    addEventListener("dragleave", (event) => event.relatedTarget || setDragging(false), options);
    return () => controller.abort();
  }, []);
  return isDragging;
}

/** With `isInline`, it chooses images for the text. @param {{isInline?: boolean, onFiles: OnFiles}} props */
export function AttachButton({ isInline, onFiles }) {
  const label = t(isInline ? "insertImage" : "attach");
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  /** @param {{currentTarget: HTMLInputElement}} event */
  function onChange({ currentTarget }) {
    onFiles([...(currentTarget.files ?? [])]);
    currentTarget.value = "";
  }
  return html`<button type="button" class="btn small square ghost" aria-label=${label} title=${label}
      onClick=${() => input.current?.click()}>${icon(isInline ? "image-plus" : "paperclip")}</button>
    <input ref=${input} type="file" multiple hidden accept=${isInline ? "image/png,image/jpeg,image/gif,image/webp" : undefined} onChange=${onChange} />`;
}

/** @param {{upload: import("./uploads.js").Upload}} props */
function Progress({ upload: { name, progress } }) {
  const percent = Math.round(100 * progress.value);
  return html`<span class="meter accent" role="progressbar" aria-label=${t("uploading", { name })} aria-valuenow=${percent}
    style=${{ "--value": `${percent}%` }} />`;
}

/** `onRemoved` moves the focus, because the button that had it is gone. @param {{id: string, mode: import("../../thread/saved.js").Mode, onRemoved: () => void}} props */
export function DraftFiles({ id, mode, onRemoved }) {
  const files = draftFiles(id, mode);
  const uploads = uploadsOf(id, mode);
  /** @param {string} label @param {() => void} remove */
  const removeButton = (label, remove) => html`<button type="button" class="btn small square ghost" aria-label=${label}
    onClick=${() => {
      remove();
      onRemoved();
    }}>${icon("x")}</button>`;
  /** @param {api.Attachment} file */
  const stored = (file) => html`<li key=${file.id}>
    ${icon(isImage(file) ? "image" : "file-text", "s")}<span class="clip medium">${plain(file.name)}</span>
    <span class="muted num">${fileSize(file.sizeBytes)}</span>
    ${removeButton(t("removeFile", { name: file.name }), () =>
      setDraftFiles(
        id,
        mode,
        files.filter((other) => other !== file),
      ),
    )}
  </li>`;
  /** @param {import("./uploads.js").Upload} upload */
  const unfinished = (upload) => html`<li key=${upload}>
    ${icon("paperclip", "s")}<span class="clip medium">${plain(upload.name)}</span><${Progress} upload=${upload} />
    ${removeButton(t("removeFile", { name: upload.name }), () => upload.controller.abort())}
  </li>`;
  return html`${
    files.length + uploads.length > 0 &&
    html`<ul class="draft-files" aria-label=${t("attachedFiles")}>
      ${files.map(stored)}${uploads.map(unfinished)}
    </ul>`
  }
    <div class="upload-problems">
      ${problemsOf(id).map(
        (problem) => html`<div key=${problem} class="banner bad">
          ${icon("circle-alert")}<p class="grow wrap" role="alert">${problem.text}</p>
          ${removeButton(t("dismiss"), () => dismissProblems([problem]))}
        </div>`,
      )}
    </div>`;
}
