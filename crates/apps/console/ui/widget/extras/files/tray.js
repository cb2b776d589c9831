// The ways to attach a file, and the list of attached files above the composer.

import { plain } from "../../../components/text/text.js";
import { FILES_MAX, fileSize, uploadProblem } from "../../../lib/api/attachments.js";
import { connection } from "../../../lib/api/connection.js";
import { useQuery } from "../../../lib/hooks.js";
import { html, useEffect, useRef, useState } from "../../../lib/preact.js";
import { IconButton, icon } from "../../parts.js";
import { t } from "../messages.js";
import { extraIcon } from "../parts.js";
import { usePreview } from "./previews.js";
import { addFiles, isUploading, obstacle, removeFile, startUpload } from "./uploads.js";

/** @typedef {import("../../session.js").Session} Session */

const PROBLEMS = /** @type {const} */ ({
  size: "uploadSize",
  proxy: "uploadProxy",
  type: "uploadType",
  empty: "uploadEmpty",
  disabled: "uploadDisabled",
  quota: "uploadQuota",
  other: "uploadFailed",
});

/** @param {import("../../../lib/api/connect.js").ApiError} error */
const uploadProblemText = (error) =>
  t(PROBLEMS[uploadProblem(error)], { limit: fileSize(Number(error.metadata.limitBytes ?? 0)) });

/** The clicked button is about to disappear. */
const focusComposer = () => /** @type {HTMLElement | null} */ (document.querySelector(".write textarea"))?.focus();

/** Accepts files that are pasted or dropped anywhere in the window. Returns true during a drag. @param {Session} session */
function usePasteAndDrop(session) {
  const [isDragging, setDragging] = useState(false);
  useEffect(() => {
    const listening = new AbortController();
    const options = { signal: listening.signal };
    /** @param {Event} event @param {DataTransfer | null} data */
    function take(event, data) {
      setDragging(false);
      if (!data?.files.length) return;
      event.preventDefault();
      addFiles(session, [...data.files]);
    }
    addEventListener(
      "paste",
      (event) => {
        // Office programs add a picture of the text that was copied.
        const types = event.clipboardData?.types ?? [];
        if (!types.includes("text/plain") || !types.includes("text/html")) take(event, event.clipboardData);
      },
      options,
    );
    addEventListener("drop", (event) => take(event, event.dataTransfer), options);
    addEventListener("dragleave", (event) => event.relatedTarget || setDragging(false), options);
    addEventListener(
      "dragover",
      (event) => {
        if (!event.dataTransfer?.types.includes("Files")) return;
        event.preventDefault();
        setDragging(true);
      },
      options,
    );
    return () => listening.abort();
  }, [session]);
  return isDragging;
}

/** @param {{session: Session}} props */
export function AttachButton({ session }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const isDragging = usePasteAndDrop(session);
  // A new visitor has no token with which to ask.
  const limits = useQuery(
    async (signal) =>
      connection.token ? connection.call("AttachmentService/GetAttachmentSettings", {}, { signal }) : undefined,
    [session.conversation.id.value],
  );
  if (Number(limits.data?.settings?.sizeBytesMax) === 0) return null;
  /** @param {{currentTarget: HTMLInputElement}} event */
  function choose({ currentTarget }) {
    addFiles(session, [...(currentTarget.files ?? [])]);
    currentTarget.value = "";
    focusComposer();
  }
  return html`<button type="button" class="btn square ghost attach" aria-label=${t("attach")} title=${t("attach")}
      onClick=${() => input.current?.click()}>${extraIcon("paperclip")}</button>
    <input ref=${input} type="file" multiple hidden onChange=${choose} />
    ${isDragging && html`<p class="drop">${extraIcon("paperclip")}${t("dropHere")}</p>`}`;
}

/** @param {{session: Session, file: import("./uploads.js").DraftFile}} props */
function Row({ session, file }) {
  const { attachment, upload, error } = file;
  const preview = usePreview(session, attachment);
  const [name, problem] = [attachment?.name ?? upload?.file.name ?? "", error && uploadProblem(error)];
  const picture = preview.url
    ? html`<img src=${preview.url} alt="" onError=${preview.onError} />`
    : extraIcon("file-text");
  return html`<li class="row" ref=${preview.ref}>
    <span class="tile ${error ? "bad" : "accent"}">${error ? icon("circle-alert") : picture}</span>
    <div class="grow">
      <b class="clip">${plain(name)}</b>
      ${attachment && html`<p class="muted sm">${fileSize(attachment.sizeBytes)}</p>`}
      ${isUploading(file) && html`<progress value=${upload?.progress.value} aria-label=${t("uploading", { name })} />`}
      ${error && html`<p class="toned bad sm" role="alert">${uploadProblemText(error)}</p>`}
    </div>
    ${
      upload &&
      problem === "other" &&
      html`<button type="button" class="btn square ghost" aria-label=${t("retryUpload", { name })}
        onClick=${() => {
          focusComposer();
          startUpload(session, upload);
        }}>${extraIcon("rotate-ccw")}</button>`
    }
    <${IconButton} label=${t("remove", { name })} name="x" onClick=${() => {
      focusComposer();
      removeFile(session, file);
    }} />
  </li>`;
}

/** @param {{session: Session}} props */
export function Tray({ session }) {
  const files = session.files.value;
  if (files.length === 0) return null;
  const hint = obstacle.value === "uploadWait" && !files.some(isUploading) ? "" : obstacle.value;
  return html`<ul class="tray" aria-label=${t("files")}>
      ${files.map((file) => html`<${Row} key=${file.upload ?? file} session=${session} file=${file} />`)}
    </ul>
    ${hint && html`<p class="soft sm" role="alert">${t(hint, { count: FILES_MAX })}</p>`}`;
}
