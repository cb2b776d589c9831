// Files on their way into a reply's draft. An upload continues while the agent works on another conversation.

import { errorText } from "../components/states.js";
import { FILES_MAX, fileSize, uploadAttachment, uploadProblem } from "../lib/attachments.js";
import { toApiError } from "../lib/connect.js";
import { batch, signal } from "../lib/preact.js";
import { t } from "./messages.js";
import { refusals, setRefusal } from "./outbox.js";
import { draftFiles, setDraftFiles } from "./saved.js";
import { excerpt } from "./work.js";

/** @typedef {{id: string, name: string, progress: import("../lib/preact.js").Signal<number>, controller: AbortController}} Upload */
/** @typedef {{id: string, text: string}} Problem */

const uploads = signal(/** @type {Upload[]} */ ([]));
const problems = signal(/** @type {Problem[]} */ ([]));

/** Returns a conversation's unfinished uploads. @param {string} id */
export const uploadsOf = (id) => uploads.value.filter((upload) => upload.id === id);
/** Returns why files were not attached to a conversation's draft. @param {string} id */
export const problemsOf = (id) => problems.value.filter((problem) => problem.id === id);

/** @param {Problem[]} dismissed */
export function dismissProblems(dismissed) {
  problems.value = problems.value.filter((problem) => !dismissed.includes(problem));
}

/** @param {string} name @param {import("../lib/connect.js").ApiError} error */
export function problemText(name, error) {
  const keys = /** @type {const} */ ({
    size: "uploadSize",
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

/** @param {string} id @param {File} file */
async function upload(id, file) {
  const entry = { id, name: file.name, progress: signal(0), controller: new AbortController() };
  const options = {
    signal: entry.controller.signal,
    onProgress: (/** @type {number} */ done) => (entry.progress.value = done),
  };
  uploads.value = [...uploads.value, entry];
  const result = await uploadAttachment(id, file, options).catch(toApiError);
  batch(() => {
    uploads.value = uploads.value.filter((other) => other !== entry);
    if (uploadsOf(id).length === 0 && refusals.value[id]?.text === t("stillUploading")) setRefusal(id);
    if (options.signal.aborted) return;
    if (result instanceof Error) problems.value = [...problems.value, { id, text: problemText(file.name, result) }];
    else setDraftFiles(id, [...draftFiles(id), result]);
  });
}

/** Uploads files, and adds them to a conversation's draft. @param {string} id @param {File[]} files */
export function attach(id, files) {
  const room = Math.max(0, FILES_MAX - draftFiles(id).length - uploadsOf(id).length);
  dismissProblems(problemsOf(id));
  if (files.length > room) problems.value = [...problems.value, { id, text: t("tooManyFiles", { count: FILES_MAX }) }];
  for (const file of files.slice(0, room)) void upload(id, file);
}
