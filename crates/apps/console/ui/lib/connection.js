// A connection to the cluster: calls and streams that retry, and fail over to another site.
//
// The TypeScript SDK bundles this module and its imports, so they must also run in Node, without a DOM.
//
// Invariant: a retry sends the same request, so its request ID makes it take effect only once.

import { computed, signal } from "../vendor/signals-core.js";
import { ApiError, Session, serverStream, toApiError, unary } from "./connect.js";

/** The reasons for which another site may succeed. */
const FAILOVER_REASONS = new Set([
  "NETWORK",
  "NODE_DRAINING",
  "NOT_LEADER",
  "QUORUM_LOST",
  "OUTCOME_UNKNOWN",
  "SPOOLED",
  "CLUSTER_FORMING",
]);
const CREDENTIAL_REASONS = new Set(["UNAUTHENTICATED", "TOKEN_EXPIRED"]);
/** The reasons for which a retry would have to wait until staff act. */
const LASTING_REASONS = new Set(["QUEUE_CLOSED", "QUEUE_PAUSED", "QUEUE_FULL", "WRAP_UP_TOO_EARLY"]);
const ATTEMPT_MS = 6_000;
const PATIENCE_MS = 20_000;
/** The options of a call that reads months of history, which the node does in the background. */
export const HISTORY_CALL = { busyMs: 15 * 60_000 };
const BACKOFF_MAX_MS = 3_000;
/** How often the page checks that its node still answers. A dead network does not close a stream. */
const PROBE_INTERVAL_MS = 5_000;
/** How long the page avoids a node that did not answer, as long as there is another one. */
const AVOID_MS = 30_000;
/** The reason for ending a stream that reopens at the current node. */
const MOVED = "moved";

/** Returns a new idempotency key. Unlike `crypto.randomUUID`, this also works without TLS. */
export function newId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Resolves after `ms`, or as soon as `abort` fires. @param {number} ms @param {AbortSignal} [abort] @returns {Promise<void>} */
export function sleep(ms, abort) {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      abort?.removeEventListener("abort", finish);
      resolve();
    };
    const timer = setTimeout(finish, abort?.aborted ? 0 : ms);
    abort?.addEventListener("abort", finish);
  });
}

/** Returns an exponential delay with jitter. @param {number} attempt */
function backoffMs(attempt) {
  return Math.min(BACKOFF_MAX_MS, 100 * 2 ** attempt) * (0.5 + Math.random() / 2);
}

export class Connection {
  /** The bearer token. */
  token = "";
  /** Called when the token is refused. If it resolves to true, the request is repeated. @type {() => Promise<boolean>} */
  renewToken = async () => false;
  /** The latest description of the cluster. */
  info = signal(/** @type {webConsole.GetConsoleInfoResponse | undefined} */ (undefined));
  /** The origin to which requests go. */
  url = signal("");
  /** When a node last answered, in milliseconds since the Unix epoch. */
  lastContactMs = Date.now();
  /** How far the cluster's clock is ahead of the browser's. */
  clockOffsetMs = 0;
  /** A method that the page calls every few seconds anyway. While it is answered, it replaces the probes. */
  heartbeatMethod = "";
  /** Lets a node answer reads from its replica. Without it, they are linearizable. @type {Session | undefined} */
  session = new Session();

  #heartbeatMs = 0;
  #seeds;
  #unreachable = signal(false);
  #brokenStreams = signal(0);
  /** The node of each open stream. @type {Map<AbortController, string>} */
  #streams = new Map();
  /** When each node last failed to answer. @type {Map<string, number>} */
  #failedMs = new Map();

  /** True while the page's data may be stale. */
  reconnecting = computed(() => this.#unreachable.value || this.#brokenStreams.value > 0);
  /** The endpoint in use, once it is known. */
  endpoint = computed(() => {
    const info = this.info.value;
    const exact = info?.endpoints.find(({ url }) => url === this.url.value);
    return exact ?? info?.endpoints.find(({ site }) => site === info.site);
  });

  /** @param {string[]} seeds The origins that are known before a node has answered. Requests start at the first. */
  constructor(seeds = [globalThis.location?.origin ?? ""]) {
    this.#seeds = seeds;
    this.url.value = seeds[0] ?? "";
  }

  /** Learns the other sites' addresses, and checks that the current node answers until `signal` fires. @param {AbortSignal} [signal] */
  async start(signal) {
    await this.probe(signal);
    void (async () => {
      for (;;) {
        await sleep(PROBE_INTERVAL_MS, signal);
        if (signal?.aborted) return;
        if (Date.now() - this.#heartbeatMs < 1.5 * PROBE_INTERVAL_MS) continue;
        // A stream stays at its node when requests move to another.
        for (const [stream, url] of this.#streams) {
          if (url === this.url.peek()) continue;
          unary(url, "ConsoleService/GetConsoleInfo", {}, { token: "", timeoutMs: ATTEMPT_MS, signal }).catch(
            (error) => error instanceof ApiError || stream.abort(),
          );
        }
        await this.probe(signal);
      }
    })();
  }

  /** Loads the description of the cluster, and its time. @param {AbortSignal} [signal] */
  async probe(signal) {
    const options = { signal, patienceMs: Infinity, anonymous: true, timeoutMs: 4_000 };
    const info = await this.call("ConsoleService/GetConsoleInfo", {}, options).catch(() => undefined);
    if (!info) return;
    this.clockOffsetMs = Number(info.wallMs) - Date.now();
    const next = { ...info, wallMs: /** @type {Int64} */ ("0") };
    if (JSON.stringify(next) !== JSON.stringify(this.info.peek())) this.info.value = next;
  }

  /** Returns the cluster's time, in milliseconds since the Unix epoch. */
  now() {
    return Date.now() + this.clockOffsetMs;
  }

  /** Sends later requests to a site, if its address is known. @param {string} site */
  prefer(site) {
    const info = this.info.peek();
    if (this.endpoint.peek()?.site !== site)
      this.url.value = info?.endpoints.find((endpoint) => endpoint.site === site)?.url ?? this.url.peek();
  }

  /**
   * Calls a unary RPC. Temporary failures are retried for `patienceMs`, at other sites if necessary.
   * @template {keyof Calls} Method
   * @param {Method} method
   * @param {CallRequest<Method>} request
   * @param {{signal?: AbortSignal, patienceMs?: number, busyMs?: number, timeoutMs?: number, anonymous?: boolean, avoidSite?: string, keepalive?: boolean}} [options]
   *   `anonymous` sends no token. `avoidSite` sends the call to a node at any other site.
   *   `busyMs` replaces `patienceMs` while the node answers `RESOURCE_EXHAUSTED`. `keepalive` outlasts the page.
   * @returns {Promise<Calls[Method]["response"]>}
   * @throws {ApiError}
   */
  async call(method, request, options = {}) {
    const { signal, keepalive, timeoutMs = ATTEMPT_MS } = options;
    const response = await this.retry(
      (url, token) => unary(url, method, request, { token, timeoutMs, signal, keepalive, session: this.session }),
      options,
    );
    if (method === this.heartbeatMethod) {
      this.#heartbeatMs = Date.now();
      // Heartbeats check only the current node, so the streams follow them.
      for (const [stream, url] of this.#streams) if (url !== this.url.peek()) stream.abort(MOVED);
    }
    return response;
  }

  /**
   * Repeats `send` until it succeeds, fails permanently or has failed for `patienceMs`. The options are those of `call`.
   * @template T
   * @param {(url: string, token: string) => Promise<T>} send
   * @param {{signal?: AbortSignal, patienceMs?: number, busyMs?: number, anonymous?: boolean, avoidSite?: string}} [options]
   * @returns {Promise<T>}
   * @throws {ApiError}
   */
  async retry(send, { signal, patienceMs = PATIENCE_MS, busyMs = patienceMs, anonymous, avoidSite } = {}) {
    const startedMs = Date.now();
    for (let attempt = 0; ; attempt++) {
      const [url, token] = [this.#target(avoidSite, attempt), anonymous ? "" : this.token];
      try {
        const response = await send(url, token);
        this.#answered(url);
        return response;
      } catch (thrown) {
        const error = toApiError(thrown);
        if (signal?.aborted) throw error;
        const delayMs = await this.#recover(error, url, token, attempt);
        const deadline = startedMs + (error.reason === "RESOURCE_EXHAUSTED" ? busyMs : patienceMs);
        if (delayMs === undefined || (delayMs > 0 && Date.now() + delayMs > deadline)) throw error;
        await sleep(delayMs, signal);
      }
    }
  }

  /**
   * Reads a streaming RPC until `signal` fires, and reopens it after every temporary failure.
   * @template {keyof Streams} Method
   * @param {Method} method
   * @param {() => Input<Streams[Method]["request"]>} request Builds the request for each attempt, with the current cursor.
   * @param {(response: Streams[Method]["response"]) => void} onResponse
   * @param {AbortSignal} signal
   * @throws {ApiError} If the stream is refused permanently.
   */
  async stream(method, request, onResponse, signal) {
    let isBroken = false;
    const setBroken = (/** @type {boolean} */ broken) => {
      if (broken !== isBroken) this.#brokenStreams.value += broken ? 1 : -1;
      isBroken = broken;
    };
    try {
      for (let attempt = 0; !signal.aborted; attempt++) {
        const [url, token, openedMs] = [this.url.peek(), this.token, Date.now()];
        const error = await this.#read(url, method, request(), signal, (response) => {
          setBroken(false);
          onResponse(response);
        });
        if (signal.aborted) return;
        if (!error) continue;
        if (Date.now() - openedMs > 2 * BACKOFF_MAX_MS) attempt = 0;
        const delayMs = await this.#recover(error, url, token, attempt);
        if (delayMs === undefined) throw error;
        setBroken(true);
        await sleep(delayMs, signal);
      }
    } finally {
      setBroken(false);
    }
  }

  /**
   * Reads one attempt of a stream, and returns why it failed, or undefined if it is moving.
   * @param {string} url @param {string} method @param {unknown} request @param {AbortSignal} signal
   * @param {(response: any) => void} onResponse
   */
  async #read(url, method, request, signal, onResponse) {
    const attempt = new AbortController();
    this.#streams.set(attempt, url);
    try {
      const options = { token: this.token, signal: AbortSignal.any([signal, attempt.signal]) };
      for await (const response of serverStream(url, method, request, options)) {
        if (response.interrupted) return new ApiError({ reason: "QUORUM_LOST" });
        if (response.ended) {
          const reason = response.ended.reason.replace("ERROR_REASON_", "");
          return new ApiError({
            reason,
            message: reason,
            retryAfterMs: Number(response.ended.retryAfterMs) || (reason === "SLOW_CONSUMER" ? 1 : 0),
          });
        }
        this.#answered(url);
        try {
          onResponse(response);
        } catch (bug) {
          reportError(bug);
        }
      }
      return new ApiError({ reason: "NODE_DRAINING" });
    } catch (thrown) {
      return attempt.signal.reason === MOVED ? undefined : toApiError(thrown);
    } finally {
      attempt.abort();
      this.#streams.delete(attempt);
    }
  }

  /** @param {string} url */
  #answered(url) {
    this.#failedMs.delete(url);
    this.lastContactMs = Date.now();
    this.#unreachable.value = false;
  }

  /** @param {string | undefined} avoidSite @param {number} attempt */
  #target(avoidSite, attempt) {
    if (!avoidSite || this.endpoint.peek()?.site !== avoidSite) return this.url.peek();
    const others = this.info.peek()?.endpoints.filter(({ site }) => site !== avoidSite) ?? [];
    return others[attempt % others.length]?.url ?? this.url.peek();
  }

  /**
   * Prepares a retry, and returns the delay before it, or undefined if the error is final.
   * @param {ApiError} error @param {string} url @param {string} token @param {number} attempt
   */
  async #recover(error, url, token, attempt) {
    if (CREDENTIAL_REASONS.has(error.reason) && token) {
      return token !== this.token || (await this.renewToken()) ? Math.min(attempt, 1) * backoffMs(attempt) : undefined;
    }
    if (!FAILOVER_REASONS.has(error.reason)) {
      return error.retryAfterMs > 0 && !LASTING_REASONS.has(error.reason)
        ? Math.max(error.retryAfterMs, backoffMs(attempt))
        : undefined;
    }
    if (error.reason === "NETWORK") {
      this.#failedMs.set(url, Date.now());
      for (const [stream, node] of this.#streams) if (node === url) stream.abort();
      if (url === this.url.peek()) this.#unreachable.value = true;
    }
    // Requests that fail together move the page only once.
    if (url === this.url.peek()) this.#moveOn();
    return backoffMs(attempt);
  }

  #moveOn() {
    // A token that was meant for TLS is never sent in plain text.
    const scheme = this.#seeds.every((url) => url.startsWith("https:")) ? "https:" : "";
    const learned =
      this.info
        .peek()
        ?.endpoints.map(({ url }) => url)
        .filter((url) => url.startsWith(scheme)) ?? [];
    const urls = [...new Set([...learned, ...this.#seeds])];
    const next = urls.indexOf(this.url.peek()) + 1;
    const inTurn = [...urls.slice(next), ...urls.slice(0, next)].filter((url) => url !== this.url.peek());
    const isPromising = (/** @type {string} */ url) => Date.now() - (this.#failedMs.get(url) ?? 0) > AVOID_MS;
    this.url.value = inTurn.find(isPromising) ?? inTurn[0] ?? this.url.peek();
  }
}

/** The page's connection. The annotation lets the SDK's bundler omit it. */
export const connection = /* @__PURE__ */ new Connection();
