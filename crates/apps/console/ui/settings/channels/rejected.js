// Inbound data that was authentic but could not become a message.

import { Dialog } from "../../components/dialog.js";
import { confirmAction, showDialog } from "../../components/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { list, usePages } from "../../components/list.js";
import { t as common } from "../../components/messages.js";
import { Page } from "../../components/page.js";
import { PartialBanner, whenLoaded } from "../../components/states.js";
import { fileSize, saveFile } from "../../lib/attachments.js";
import { connection, newId } from "../../lib/connection.js";
import { dateTime } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { stripBidiControls } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";

/** Control and formatting characters, apart from line breaks and tabs. */
const INVISIBLE = /(?![\r\n\t])[\p{Cc}\p{Cf}]/gu;

/** Decodes the data, and spells out the characters that could hide or reorder a part of it. @param {Uint8Array} bytes */
function visibleText(bytes) {
  return new TextDecoder()
    .decode(bytes)
    .replace(INVISIBLE, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
}

/** @param {{message: channels.RejectedMessage, onClose: () => void}} props */
function RawDialog({ message: { id, reason, sizeBytes }, onClose }) {
  const query = useQuery(
    async (signal) => {
      const { raw } = await connection.call("ChannelService/GetRejectedMessage", { id }, { signal });
      return Uint8Array.from(atob(raw), (character) => character.charCodeAt(0));
    },
    [id],
  );
  return html`<${Dialog} wide title=${t("rawTitle")} description=${stripBidiControls(reason)} onClose=${onClose}>
    ${whenLoaded(
      query,
      (bytes) => html`
      <pre class="preformatted raw" dir="ltr" role="region" aria-label=${t("rawText")} tabindex="0">${visibleText(bytes)}</pre>
      <div class="row">
        <p class="grow muted sm">
          ${bytes.length < Number(sizeBytes) ? t("rawCut", { shown: fileSize(bytes.length), size: fileSize(sizeBytes) }) : fileSize(sizeBytes)}
        </p>
        <button type="button" class="btn small" onClick=${() => saveFile(new Blob([bytes]), "rejected-message.bin")}>${icon("download")}${t("download")}</button>
      </div>`,
    )}
  <//>`;
}

/** `record` limits the list to one channel account. @param {{record?: string, path: string}} props */
export function Rejected({ record: account, path }) {
  const { query, footer } = usePages(
    (pageToken, signal) => connection.call("ChannelService/ListRejectedMessages", { account, pageToken }, { signal }),
    (page) => page.messages,
  );
  /** @param {channels.RejectedMessage} message */
  const view = (message) => showDialog((onClose) => html`<${RawDialog} message=${message} onClose=${onClose} />`);
  /** @param {channels.RejectedMessage} message */
  const remove = ({ id }) =>
    confirmAction(t("deleteRejected"), shared("irreversible"), common("remove"), () =>
      connection.call("ChannelService/DeleteRejectedMessage", { requestId: newId(), id }).then(query.reload),
    );
  return html`<${Page} title=${account ?? t("rejected")} text=${t("rejectedText")} parent=${account ? { href: path, title: t("rejected") } : undefined}>
    ${whenLoaded(
      query,
      ({ messages, missingCells }) =>
        html`<${PartialBanner} cells=${missingCells} />${list({
          label: t("rejected"),
          rows: messages,
          name: ({ id }) => id,
          columns: [
            [
              shared("time"),
              (row) =>
                html`<button type="button" class="link" onClick=${() => view(row)}>${dateTime(row.receivedWallMs)}</button>`,
            ],
            [shared("channelAccount"), (row) => row.account],
            [t("sender"), (row) => row.sender],
            [t("reason"), (row) => row.reason],
            [t("size"), (row) => fileSize(row.sizeBytes)],
          ],
          actions: (row) => [
            { label: t("viewRaw"), icon: "eye", onSelect: () => view(row) },
            { label: common("remove"), icon: "trash-2", onSelect: () => remove(row) },
          ],
          empty: { icon: "circle-check", title: t("noRejected") },
          footer,
        })}`,
    )}
  <//>`;
}
