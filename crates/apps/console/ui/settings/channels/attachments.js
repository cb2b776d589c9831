// The limits for files in conversations.

import { field } from "../../components/forms/draft.js";
import { PageSection, RevisionForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { t } from "./messages.js";

const MIB = 2 ** 20;
/**
 * The common names of the types that the cluster can detect.
 * @type {Record<(typeof LISTS)["attachments.MEDIA_TYPES"][number], string>}
 */
const TYPES = {
  "image/png": "PNG",
  "image/jpeg": "JPEG",
  "image/gif": "GIF",
  "image/webp": "WebP",
  "image/heif": "HEIC",
  "image/avif": "AVIF",
  "image/bmp": "BMP",
  "image/tiff": "TIFF",
  "application/pdf": "PDF",
  "text/plain": "TXT, CSV, JSON",
  "application/vnd.openxmlformats-officedocument.wordprocessingml.document": "Word (DOCX)",
  "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet": "Excel (XLSX)",
  "application/vnd.openxmlformats-officedocument.presentationml.presentation": "PowerPoint (PPTX)",
  "application/vnd.oasis.opendocument.text": "ODT",
  "application/vnd.oasis.opendocument.spreadsheet": "ODS",
  "application/vnd.oasis.opendocument.presentation": "ODP",
  "audio/aac": "AAC",
  "audio/amr": "AMR",
  "audio/m4a": "M4A",
  "audio/mpeg": "MP3",
  "audio/ogg": "Ogg",
  "audio/opus": "Opus",
  "audio/x-wav": "WAV",
  "video/mp4": "MP4",
  "video/quicktime": "MOV",
  "video/webm": "WebM",
  "application/zip": "ZIP",
  "application/gzip": "gzip",
  "application/x-7z-compressed": "7z",
};

async function load() {
  const { settings, revision } = await connection.call("AttachmentService/GetAttachmentSettings", {});
  const sizeMib = Number(settings?.sizeBytesMax ?? 0) / MIB;
  return { revision, settings: { ...settings, sizeMib, isRestricted: !!settings?.allowedTypes.length } };
}

/** @param {Awaited<ReturnType<typeof load>>["settings"]} form @param {Int64} revision */
function save({ sizeMib, isRestricted, allowedTypes, ...rest }, revision) {
  const settings = { ...rest, allowedTypes: isRestricted ? allowedTypes : [], sizeBytesMax: Math.round(sizeMib * MIB) };
  return connection.call("AttachmentService/SetAttachmentSettings", { requestId: newId(), settings, revision });
}

export function Attachments() {
  const groups = [
    {
      title: t("limits"),
      fields: [
        field("sizeMib", t("sizeMax"), {
          kind: "number",
          hint: t("sizeMaxHint"),
          attributes: {
            required: true,
            min: 0,
            max: LIMITS["attachments.AttachmentSettings.size_bytes_max.max"] / MIB,
            step: "any",
          },
        }),
      ],
    },
    {
      title: t("fileTypes"),
      text: t("fileTypesText"),
      fields: [
        field("isRestricted", t("restrictTypes"), { kind: "flag" }),
        field("allowedTypes", t("allowedTypes"), {
          kind: "checks",
          options: LISTS["attachments.MEDIA_TYPES"].toSorted().map((type) => [type, TYPES[type]]),
          hint: t("allowedTypesHint"),
          when: (values) => Object(values).isRestricted,
        }),
      ],
    },
  ];
  return html`<${PageSection} title=${t("attachments")} text=${t("attachmentsText")}>
    ${whenLoaded(useQuery(load, []), (initial) => html`<${RevisionForm} groups=${groups} initial=${initial} load=${load} save=${save} />`)}
  <//>`;
}
