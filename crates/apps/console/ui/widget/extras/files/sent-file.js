// A file in a message: its preview if it is an image, and its download.

import { plain } from "../../../components/text/text.js";
import { fileSize, fileSummary, saveFile } from "../../../lib/api/attachments.js";
import { useAction } from "../../../lib/hooks.js";
import { html } from "../../../lib/preact.js";
import { session } from "../../session.js";
import { t } from "../messages.js";
import { extraIcon } from "../parts.js";
import { loadFile, usePreview } from "./previews.js";

/** @param {{attachment: import("./previews.js").MessageFile}} props */
export function SentFile({ attachment }) {
  const [action, preview] = [useAction(), usePreview(session.value, attachment)];
  const [current, size] = [session.value, fileSize(attachment.sizeBytes)];
  const save = async () => current && saveFile(await loadFile(current, attachment), attachment.name);
  return html`<button type="button" class="sent-file" ref=${preview.ref} disabled=${!current?.conversation.id.value && !attachment.load} aria-busy=${action.busy}
    aria-label=${t("download", { name: attachment.name, size })} onClick=${() => action.run(save)}>
    ${preview.isShown && html`<span class="picture">${preview.url && html`<img src=${preview.url} alt="" onError=${preview.onError} />`}</span>`}
    <span class="row">
      ${!preview.isShown && html`<span class="tile accent">${extraIcon("file-text")}</span>`}
      <span class="grow"><b class="clip">${plain(attachment.name)}</b><span class="muted sm">${fileSummary(attachment)}</span></span>
      ${extraIcon("download")}
    </span>
  </button>
  ${
    action.error &&
    html`<span class="file-problem sm" role="alert">
      ${t(action.error.reason === "NOT_FOUND" ? "fileGone" : "downloadFailed")}
    </span>`
  }`;
}
