// How the panels of a thread read their data. Each panel names its own RPC, and works on any screen. Inside a thread,
// its first read is answered from `GetThread`, and it shows the responses of the last visit until then.

import { connection } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { createContext, signal, useContext, useMemo } from "../../lib/preact.js";

/** How long a response of `GetThread` answers a read. A panel that appears later reads again. */
const FRESH_MS = 10_000;

/** @typedef {ReturnType<typeof part>} Part */

/** @param {string} method @param {unknown} request */
const keyOf = (method, request) => `${method} ${JSON.stringify(request)}`;

/**
 * Pairs a call with its response, if there is one. The request must be written as the panel writes it.
 * @template {keyof Calls} Method
 * @param {Method} method @param {CallRequest<Method>} request @param {Calls[Method]["response"] | undefined} response
 */
export function part(method, request, response) {
  return { key: keyOf(method, request), response: /** @type {unknown} */ (response) };
}

/** The latest responses to the reads of one thread. */
export class Responses {
  /** Settles when the current `GetThread` has. @type {Promise<unknown>} */
  loading = Promise.resolve();
  #byKey = signal(/** @type {Map<string, unknown>} */ (new Map()));
  #fresh = { keys: /** @type {string[]} */ ([]), untilMs: 0 };

  /**
   * Returns the latest response to a call. A component renders again when it changes.
   * @template {keyof Calls} Method @param {Method} method @param {CallRequest<Method>} request
   */
  latest(method, request) {
    return /** @type {Calls[Method]["response"] | undefined} */ (this.#byKey.value.get(keyOf(method, request)));
  }

  /** Stores responses, or forgets those that are undefined. An unchanged one keeps its identity. @param {Part[]} parts */
  keep(parts) {
    const byKey = new Map(this.#byKey.peek());
    for (const { key, response } of parts)
      if (JSON.stringify(response) !== JSON.stringify(byKey.get(key))) byKey.set(key, response);
    this.#byKey.value = byKey;
  }

  /** Forgets every response, because it may show what was redacted since. */
  clear() {
    this.#byKey.value = new Map();
  }

  /** Stores the parts that `GetThread` has returned. @param {Part[]} parts */
  keepFresh(parts) {
    const returned = parts.filter(({ response }) => response);
    this.keep(returned);
    this.#fresh = { keys: returned.map(({ key }) => key), untilMs: Date.now() + FRESH_MS };
  }

  /** Returns a function like `connection.call`, which uses each fresh response once. */
  reader() {
    const used = new Set();
    /** @type {typeof connection.call} */
    const read = async (method, request, options) => {
      await this.loading;
      const key = keyOf(method, request);
      const isFresh = !used.has(key) && this.#fresh.keys.includes(key) && Date.now() < this.#fresh.untilMs;
      used.add(key);
      const kept = isFresh && this.latest(method, request);
      if (kept) return kept;
      const response = await connection.call(method, request, options).catch((error) => {
        if (["NOT_FOUND", "PERMISSION_DENIED"].includes(error.reason)) this.keep([{ key, response: undefined }]);
        throw error;
      });
      this.keep([{ key, response }]);
      return this.latest(method, request) ?? response;
    };
    return read;
  }
}

/** The responses of the thread around a panel. */
export const ThreadResponses = createContext(/** @type {Responses | undefined} */ (undefined));

/**
 * Returns `read`, which replaces `connection.call`, and `latest`, which returns what the thread has to show until then.
 * Outside a thread, `read` always calls and `latest` has nothing.
 */
export function useReads() {
  const responses = useContext(ThreadResponses);
  return useMemo(
    () => ({
      read: responses?.reader() ?? connection.call.bind(connection),
      /** @type {Responses["latest"]} */
      latest: (method, request) => responses?.latest(method, request),
    }),
    [responses],
  );
}

/**
 * Like `useQuery`, for one call. Without a request, there is no data.
 * @template {keyof Calls} Method @param {Method} method @param {CallRequest<Method> | undefined} request
 * @returns {import("../../lib/hooks.js").Query<Calls[Method]["response"]>}
 */
export function useRead(method, request, intervalMs = 0) {
  const { read, latest } = useReads();
  const query = useQuery(async (signal) => request && read(method, request, { signal }), [request], intervalMs);
  return { ...query, data: (request && latest(method, request)) ?? query.data };
}
