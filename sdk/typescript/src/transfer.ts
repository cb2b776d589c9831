// One attempt to upload or download a file. A file's ID is the hash of its content, so a repeated upload is harmless.

import { failure } from "./transport.js";

/** A node allows two minutes for a file, after waiting up to ten seconds for its turn. */
const TRANSFER_MS = 130_000;

/**
 * Uploads `content` to a signed URL, or downloads from it. Returns the response's body.
 * @internal
 */
export async function transfer(url: string, content: Blob | undefined, signal?: AbortSignal): Promise<Blob> {
  // In Node 20, an `AbortSignal.timeout` inside `AbortSignal.any` can be garbage-collected before it fires.
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(new Error(`no response within ${TRANSFER_MS} ms`)), TRANSFER_MS);
  try {
    const stopped = signal ? AbortSignal.any([signal, timeout.signal]) : timeout.signal;
    const response = await fetch(url, { method: content ? "PUT" : "GET", body: content, signal: stopped });
    if (response.ok) return await response.blob();
    throw await failure(response);
  } finally {
    clearTimeout(timer);
  }
}
