// Uploads and downloads the files of a conversation, for the desk and the widget.
//
// Every attempt asks for a new signed path, which moves the page to another site if its node has failed.

import { ApiError, failure, refusedByProxy, toApiError } from "./connect.js";
import { connection, sleep } from "./connection.js";
import { number } from "../format.js";
import { LIMITS, LISTS } from "../server-files.js";

/** How many files one message can have. */
export const FILES_MAX = LIMITS["tickets.NewComment.attachment_ids.items"];
/** The types that browsers display. The cluster detects a file's type from its content. */
const IMAGE_TYPES = /** @type {readonly string[]} */ (LISTS["attachments.INLINE_TYPES"]);
/** The reasons for which another attempt may succeed. */
const TEMPORARY_REASONS = new Set([
  "NETWORK",
  "NODE_DRAINING",
  "NODE_UNREACHABLE",
  "NOT_LEADER",
  "OUTCOME_UNKNOWN",
  "QUORUM_LOST",
  "REQUEST_TIMEOUT",
  "TOKEN_EXPIRED",
]);
const ATTEMPTS_MAX = 6;
/** How long an upload may make no progress. A dead network does not end a request. */
const STALL_MS = 20_000;
const EMPTY_UPLOAD_MS = 2_000;
const DOWNLOAD_MS = 130_000;
const NAME_BYTES_MAX = LIMITS["attachments.CreateUploadRequest.name.bytes"];

/** Returns true if a file can be shown as a preview. @param {{contentType: string}} attachment */
export function isImage({ contentType }) {
  return IMAGE_TYPES.includes(contentType);
}

/** Formats a file's size, such as `1.4 MB`. @param {import("../format.js").Numeric} sizeBytes */
export function fileSize(sizeBytes) {
  const kibibytes = Number(sizeBytes) / 1024;
  const [unit, value] = kibibytes < 1000 ? ["kilobyte", Math.ceil(kibibytes)] : ["megabyte", kibibytes / 1024];
  return number(value, { style: "unit", unit, maximumFractionDigits: 1 });
}

/**
 * Formats a file's extension and size, such as `PDF · 1.4 MB`. A long name is cut off before its extension.
 * @param {{name: string, sizeBytes: import("../format.js").Numeric}} file
 */
export function fileSummary({ name, sizeBytes }) {
  const extension = /\.([^.]+)$/.exec(name)?.[1]?.toUpperCase();
  return extension ? `${extension} · ${fileSize(sizeBytes)}` : fileSize(sizeBytes);
}

/**
 * Says why an upload failed. For `size`, `error.metadata.limitBytes` is the limit. `quota` is the customer's limit for
 * stored files or a daily budget, and `proxy` a lower limit for the size that a proxy has.
 * @param {ApiError} error @returns {"size" | "proxy" | "type" | "empty" | "disabled" | "quota" | "other"}
 */
export function uploadProblem({ reason, message, metadata }) {
  if (reason === "MESSAGE_TOO_LARGE") return metadata.cause === "proxyLimit" ? "proxy" : "size";
  if (metadata.budget) return "quota";
  if (reason !== "NOT_ALLOWED") return "other";
  return /** @type {const} */ (["type", "empty", "disabled"]).find((word) => message.includes(word)) ?? "quota";
}

/** Shortens a name that is too long from its start, which keeps the extension. @param {string} name */
function fittingName(name) {
  const characters = [...name].slice(-NAME_BYTES_MAX);
  while (new TextEncoder().encode(characters.join("")).length > NAME_BYTES_MAX) characters.shift();
  return characters.join("");
}

/** Treats anything but a refusal as a network failure. @param {XMLHttpRequest} request */
function refusal({ status, response }) {
  if (status === 413) return refusedByProxy();
  return new ApiError(response?.code ? response : { reason: "NETWORK" });
}

/**
 * Transfers a file to or from a signed path, and tries again after temporary failures.
 * @template T @param {() => Promise<{path: string}>} sign
 * @param {(url: string, signal?: AbortSignal) => Promise<T>} transfer @param {AbortSignal} [signal]
 */
async function atSignedPath(sign, transfer, signal) {
  for (let attempt = 1; ; attempt++) {
    const { path } = await sign();
    try {
      const node = connection.url.peek();
      // On a slow link, the transfer itself can make the node seem silent, so a later attempt is not given up for that.
      if (attempt > 1) return await transfer(node + path, signal);
      return await connection.watch(node, (stop) => transfer(node + path, stop), signal);
    } catch (thrown) {
      const error = toApiError(thrown);
      // A daily budget can take hours to return.
      if (error.metadata.budget) throw error;
      const isTemporary = TEMPORARY_REASONS.has(error.reason) || error.retryAfterMs > 0;
      if (signal?.aborted || !isTemporary || attempt === ATTEMPTS_MAX) throw error;
      await sleep(Math.max(error.retryAfterMs, 250 * 2 ** attempt), signal);
    }
  }
}

/** @typedef {{signal?: AbortSignal, onProgress?: (fraction: number) => void}} UploadOptions */

/**
 * Sends the bytes. Unlike `fetch`, `XMLHttpRequest` reports an upload's progress.
 * @param {string} url @param {File} file @param {UploadOptions} options @returns {Promise<api.Attachment>}
 */
function put(url, file, { signal, onProgress }) {
  signal?.throwIfAborted();
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    let stall = setTimeout(abort, STALL_MS);
    signal?.addEventListener("abort", abort);
    request.upload.onprogress = ({ loaded }) => {
      clearTimeout(stall);
      stall = setTimeout(abort, STALL_MS);
      onProgress?.(loaded / file.size);
    };
    request.onerror = () => reject(new TypeError("the upload got no readable response"));
    request.onloadend = () => {
      clearTimeout(stall);
      signal?.removeEventListener("abort", abort);
      if (request.status === 200 && request.response?.id) resolve(request.response);
      else reject(refusal(request));
    };
    request.open("PUT", url);
    request.responseType = "json";
    request.send(file);
  });
}

/**
 * Stores a file, and returns it for the `attachments` of a message.
 * @param {string} conversationId Empty for a customer who has no conversation yet.
 * @param {File} file @param {UploadOptions} [options]
 * @throws {ApiError} Also after `signal` has fired.
 */
export function uploadAttachment(conversationId, file, options = {}) {
  return uploadSigned(
    (described) => connection.call("AttachmentService/CreateUpload", { conversationId, ...described }, options),
    file,
    options,
  );
}

/** @param {(file: {name: string, sizeBytes: number}) => Promise<{path: string}>} sign @param {File} file @param {UploadOptions} [options] */
export function uploadSigned(sign, file, options = {}) {
  let hiddenRefusals = 0;
  /** @param {string} url @param {AbortSignal} [signal] */
  async function send(url, signal) {
    try {
      return await put(url, file, { ...options, signal });
    } catch (error) {
      // A proxy's 413 has no CORS headers, so from another origin it looks like a broken connection. That can happen once.
      const isHidden = error instanceof TypeError && (await passesWithoutFile(url));
      hiddenRefusals = isHidden ? hiddenRefusals + 1 : 0;
      throw hiddenRefusals === 2 ? refusedByProxy() : error;
    }
  }
  return atSignedPath(() => sign({ name: fittingName(file.name), sizeBytes: file.size }), send, options.signal);
}

/** Returns true if a node answers an empty upload, which it refuses. @param {string} url */
function passesWithoutFile(url) {
  return fetch(url, { method: "PUT", signal: AbortSignal.timeout(EMPTY_UPLOAD_MS) }).then(
    (response) => response.status === 400,
    () => false,
  );
}

/**
 * Returns a file's content. For a preview, pass it to `URL.createObjectURL`.
 * @param {string} conversationId @param {string} attachmentId @param {AbortSignal} [signal]
 * @throws {ApiError} With the reason `NOT_FOUND` if the file has expired or was erased.
 */
export function fetchAttachment(conversationId, attachmentId, signal) {
  return fetchSigned(
    () => connection.call("AttachmentService/GetDownload", { conversationId, attachmentId }, { signal }),
    signal,
  );
}

/** @param {() => Promise<{path: string}>} sign @param {AbortSignal} [signal] */
export function fetchSigned(sign, signal) {
  return atSignedPath(
    sign,
    async (url, stop) => {
      const response = await fetch(url, {
        signal: AbortSignal.any([AbortSignal.timeout(DOWNLOAD_MS), ...(stop ? [stop] : [])]),
      });
      if (!response.ok) throw await failure(response);
      return response.blob();
    },
    signal,
  );
}

/**
 * Returns an object URL for a file that every node serves, which is valid until `signal` fires. Unlike the file's own
 * URL, it also works at a site that was added after the page received its Content-Security-Policy.
 * @param {string} path @param {AbortSignal} signal
 */
export async function loadPublicFile(path, signal) {
  const content = await fetchSigned(async () => ({ path }), signal);
  if (signal.aborted) return undefined;
  const url = URL.createObjectURL(content);
  signal.addEventListener("abort", () => URL.revokeObjectURL(url));
  return url;
}

/** Saves a file in the browser's downloads. @param {Blob} file @param {string} name */
export function saveFile(file, name) {
  // This type keeps the browser from displaying the content with the page's origin.
  const content = new Blob([file], { type: "application/octet-stream" });
  const href = URL.createObjectURL(content);
  // Firefox checks a frame's download against the parent's `frame-src`. With a nested frame, that policy is ours.
  const frame = Object.assign(document.createElement("iframe"), { hidden: true });
  if (window.parent !== window && navigator.userAgent.includes("Firefox")) document.body.append(frame);
  Object.assign((frame.contentDocument ?? document).createElement("a"), { href, download: name }).click();
  setTimeout(() => {
    URL.revokeObjectURL(href);
    frame.remove();
  }, 60_000);
}
