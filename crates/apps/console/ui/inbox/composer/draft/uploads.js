// Files on their way into a draft. An upload continues while the agent works on another ticket.

import { errorText } from "../../../components/states.js";
import { FILES_MAX, fileSize, uploadProblem } from "../../../lib/api/attachments.js";
import { toApiError } from "../../../lib/api/connect.js";
import { batch, signal } from "../../../lib/preact.js";
import { excerpt } from "../../agent/work.js";
import { t } from "../../messages.js";
import { draftFiles, draftKey, setDraftFiles } from "../../thread/saved.js";
import { refusalOf, setRefusal } from "../sending/outbox.js";

/** @typedef {import("../../thread/saved.js").Mode} Mode */
/** @typedef {{id: string, mode: Mode, name: string, progress: import("../../../lib/preact.js").Signal<number>, controller: AbortController}} Upload */
/** @typedef {{id: string, text: string}} Problem */
/** Stores a file where its message will go. @typedef {(file: File, options: import("../../../lib/api/attachments.js").UploadOptions) => Promise<import("../../thread/saved.js").DraftFile>} Store */
/** A file, or one that must be downloaded first. @typedef {File | {name: string, load: (signal?: AbortSignal) => Promise<File>}} Source */
/** Shows a stored image in the text. Returns false if it must be attached instead. @typedef {(stored: api.Attachment, content: File, source: Source) => boolean} Inline */

const uploads = signal(/** @type {Upload[]} */ ([]));
const problems = signal(/** @type {Problem[]} */ ([]));

/** Returns a draft's unfinished uploads. @param {string} id @param {Mode} mode */
export const uploadsOf = (id, mode) =>
  uploads.value.filter((upload) => draftKey(upload.id) === draftKey(id) && upload.mode === mode);
/** Returns why files were not attached. @param {string} id */
export const problemsOf = (id) => problems.value.filter((problem) => draftKey(problem.id) === draftKey(id));

/** @param {Problem[]} dismissed */
export function dismissProblems(dismissed) {
  problems.value = problems.value.filter((problem) => !dismissed.includes(problem));
}

/** @param {Source} source @param {AbortSignal} [signal] */
export const contentOf = async (source, signal) => (source instanceof File ? source : source.load(signal));

/** Says why a file was not stored. @param {string} name @param {import("../../../lib/api/connect.js").ApiError} error */
export function problemText(name, error) {
  const keys = /** @type {const} */ ({
    size: "uploadSize",
    proxy: "uploadProxy",
    type: "uploadType",
    empty: "uploadEmpty",
    disabled: "uploadDisabled",
    quota: "uploadQuota",
    other: "uploadFailed",
  });
  const values = {
    name: excerpt(name, 60),
    limit: fileSize(Number(error.metadata.limitBytes ?? 0)),
    reason: errorText(error),
  };
  return t(keys[uploadProblem(error)], values);
}

/** @param {string} id @param {Mode} mode @param {Source} file @param {Store} store @param {Inline} [inline] */
async function upload(id, mode, file, store, inline) {
  const entry = { id, mode, name: file.name, progress: signal(0), controller: new AbortController() };
  const options = {
    signal: entry.controller.signal,
    onProgress: (/** @type {number} */ done) => (entry.progress.value = done),
  };
  uploads.value = [...uploads.value, entry];
  const result = await contentOf(file, options.signal)
    .then(async (content) => ({ content, stored: await store(content, options) }))
    .catch(toApiError);
  batch(() => {
    uploads.value = uploads.value.filter((other) => other !== entry);
    if (uploadsOf(id, mode).length === 0 && refusalOf(id)?.text === t("stillUploading")) setRefusal(id);
    if (options.signal.aborted) return;
    if (result instanceof Error) problems.value = [...problems.value, { id, text: problemText(file.name, result) }];
    else if (!inline?.(result.stored, result.content, file))
      setDraftFiles(id, mode, [...draftFiles(id, mode), { ...result.stored, uploadedMs: Date.now() }]);
  });
}

/** Uploads files, and adds them to a draft. @param {string} id @param {Mode} mode @param {Source[]} files @param {Store} store @param {Inline} [inline] */
export function attach(id, mode, files, store, inline) {
  const room = Math.max(0, FILES_MAX - draftFiles(id, mode).length - uploadsOf(id, mode).length);
  dismissProblems(problemsOf(id));
  if (files.length > room) problems.value = [...problems.value, { id, text: t("tooManyFiles", { count: FILES_MAX }) }];
  return Promise.all(files.slice(0, room).map((file) => upload(id, mode, file, store, inline)));
}
