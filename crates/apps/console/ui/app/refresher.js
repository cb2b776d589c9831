// Reloads a list whenever it has changed, without overlapping requests.

import { ApiError } from "../lib/api/connect.js";

const RETRY_FIRST_MS = 1_000;
const RETRY_MAX_MS = 60_000;

/**
 * Runs `load` on request, one call at a time. Requests that arrive during a call lead to one more call. A call that
 * fails is repeated with a growing delay, unless the user lacks the permission.
 */
export class Refresher {
  #load;
  #isRunning = false;
  #isStale = false;
  #isStopped = false;
  #failures = 0;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #retry;

  /** @param {() => unknown} load */
  constructor(load) {
    this.#load = load;
  }

  /** Asks for a call. Requests from the same task share one. */
  refresh() {
    this.#isStale = true;
    if (this.#isRunning) return;
    this.#isRunning = true;
    queueMicrotask(() => this.#run());
  }

  /** Prevents all further calls. */
  stop() {
    this.#isStopped = true;
    clearTimeout(this.#retry);
  }

  async #run() {
    while (this.#isStale && !this.#isStopped) {
      this.#isStale = false;
      clearTimeout(this.#retry);
      try {
        await this.#load();
        this.#failures = 0;
      } catch (error) {
        this.#retryLater(error);
      }
    }
    this.#isRunning = false;
  }

  /** @param {unknown} error */
  #retryLater(error) {
    if (!(error instanceof ApiError)) console.error(error);
    if (this.#isStopped || (error instanceof ApiError && error.reason === "PERMISSION_DENIED")) return;
    const delayMs = Math.min(RETRY_MAX_MS, RETRY_FIRST_MS * 2 ** this.#failures++);
    this.#retry = setTimeout(() => this.refresh(), delayMs);
  }
}
