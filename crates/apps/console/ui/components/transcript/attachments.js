// The files of a message in the transcript: previews of images, players for audio, and buttons that download other files.

import { fetchAttachment, fileSize, fileSummary, isImage, saveFile } from "../../lib/api/attachments.js";
import { useAction } from "../../lib/hooks.js";
import { stripBidiControls } from "../../lib/i18n.js";
import { html, useEffect, useRef, useState } from "../../lib/preact.js";
import { fetchTicketFile } from "../../lib/api/ticket-files.js";
import { Dialog } from "../dialog.js";
import { icon } from "../icon.js";
import { plain } from "../text/text.js";
import { toastError } from "../toast.js";
import { t } from "./transcript-messages.js";

/** Where files are stored: in a conversation, or in an entry of a ticket. @typedef {{conversationId?: string, ticketId?: string, sequence?: number}} Source */
/** @typedef {Source & {file: api.Attachment}} Props */
/** `expired` means that the file was deleted, and `broken` that there is no preview. @typedef {"expired" | "broken"} Problem */

/** @param {Props} props @param {AbortSignal} [signal] */
function fetchFile({ conversationId = "", ticketId, sequence = 0, file }, signal) {
  return ticketId
    ? fetchTicketFile(ticketId, sequence, file.id, signal)
    : fetchAttachment(conversationId, file.id, signal);
}

/** @param {Props} props */
async function download(props) {
  saveFile(await fetchFile(props), props.file.name);
}

/** Loads an image once the element is in view. @param {Props} props @param {{current: HTMLElement | null}} element */
function usePreview(props, element) {
  const [preview, setPreview] = useState(/** @type {{url?: string, problem?: Problem}} */ ({}));
  useEffect(() => {
    const controller = new AbortController();
    const observer = new IntersectionObserver((entries) => {
      if (!entries.some(({ isIntersecting }) => isIntersecting)) return;
      observer.disconnect();
      fetchFile(props, controller.signal).then(
        // The type in a message is the sender's claim. The response has the detected one.
        (content) =>
          setPreview(
            isImage({ contentType: content.type }) ? { url: URL.createObjectURL(content) } : { problem: "broken" },
          ),
        (error) => setPreview({ problem: error.reason === "NOT_FOUND" ? "expired" : "broken" }),
      );
    });
    if (element.current) observer.observe(element.current);
    return () => {
      observer.disconnect();
      controller.abort();
    };
  }, [props.file.id]);
  useEffect(() => () => preview.url && URL.revokeObjectURL(preview.url), [preview.url]);
  return { ...preview, onError: () => setPreview({ problem: "broken" }) };
}

/** @param {Props & {isGone?: boolean}} props */
function FileButton(props) {
  const { file, isGone } = props;
  const [action, [wasRefused, setRefused]] = [useAction(), useState(false)];
  const isExpired = isGone || wasRefused;
  const save = () =>
    download(props).catch((error) => (error.reason === "NOT_FOUND" ? setRefused(true) : toastError(error)));
  return html`<button type="button" class="file" title=${isExpired ? undefined : t("downloadFile", { name: file.name })}
    aria-busy=${action.busy} aria-disabled=${isExpired} onClick=${() => isExpired || action.run(save)}>
    <span class="tile ${isExpired ? "neutral" : "accent"}">${icon(isExpired ? "circle-x" : "file-text")}</span>
    <span class="grow">
      <span class="clip medium">${plain(file.name)}</span> <span class="clip muted xs">${isExpired ? t("fileExpired") : fileSummary(file)}</span>
    </span>
    ${!isExpired && icon("download")}
  </button>`;
}

/** The frame has a fixed size, so the transcript does not move when the image loads or fails. @param {Props} props */
function ImagePreview(props) {
  const { file } = props;
  const [frame, [isEnlarged, setEnlarged]] = [useRef(/** @type {HTMLElement | null} */ (null)), useState(false)];
  const { url, problem, onError } = usePreview(props, frame);
  const name = stripBidiControls(file.name);
  return html`<div ref=${frame} class="preview">
    ${
      problem
        ? html`<${FileButton} ...${props} isGone=${problem === "expired"} />`
        : html`<button type="button" class="picture" aria-label=${t("viewImage", { name })} aria-busy=${!url} onClick=${() => setEnlarged(!!url)}>
          ${url ? html`<img src=${url} alt="" onError=${onError} />` : icon("image")}
        </button>`
    }
    ${
      isEnlarged &&
      html`<${Dialog} wide title=${name} description=${fileSize(file.sizeBytes)} submitLabel=${t("download")}
        onSubmit=${() => download(props)} onClose=${() => setEnlarged(false)}>
        <img class="enlarged" src=${url} alt=${name} />
      <//>`
    }
  </div>`;
}

/** Loads the audio when the user asks for it, because each download is an access to a recording. @param {Props} props */
function AudioPlayer(props) {
  const [action, [url, setUrl], [isGone, setGone]] = [useAction(), useState(""), useState(false)];
  const player = useRef(/** @type {HTMLAudioElement | null} */ (null));
  useEffect(() => {
    player.current?.focus();
    return () => URL.revokeObjectURL(url);
  }, [url]);
  const name = stripBidiControls(props.file.name);
  const load = () =>
    fetchFile(props).then(
      (content) => setUrl(URL.createObjectURL(content)),
      (error) => (error.reason === "NOT_FOUND" ? setGone(true) : toastError(error)),
    );
  const control = url
    ? html`<audio ref=${player} src=${url} controls autoplay aria-label=${name} />`
    : html`<button type="button" class="btn" aria-label=${t("playFile", { name })} aria-busy=${action.busy} onClick=${() => action.run(load)}>
      ${icon("play")}${t("play")}
    </button>`;
  return html`<div class="audio">${!isGone && control}<${FileButton} ...${props} isGone=${isGone} /></div>`;
}

/** @param {api.Attachment} file */
function viewOf(file) {
  if (file.contentType.startsWith("audio/")) return AudioPlayer;
  return isImage(file) ? ImagePreview : FileButton;
}

/** @param {Source & {files: api.Attachment[]}} props */
export function Attachments({ files, ...source }) {
  return html`<div class="files">
    ${files.map((file, at) => html`<${viewOf(file)} key=${at} ...${source} file=${file} />`)}
  </div>`;
}
