// Returns the page to the agent's own site after a failover.
//
// Invariant: only heartbeats prove that the site works. They reach the agent's leader, whereas a node that is cut off
// still answers the connection's probes.

import { unary } from "../../lib/api/connect.js";

const CHECK_INTERVAL_MS = 15_000;
const TIMEOUT_MS = 2_000;
/** How long the site must have worked. Each return doubles this, because it reopens the streams. */
const WAIT_MIN_MS = 30_000;
const WAIT_MAX_MS = 8 * 60_000;
/** How long the page must stay at the site for the wait to start at its minimum again. */
const STABLE_MS = 10 * 60_000;

export class OwnSite {
  #connection;
  #waitMs = WAIT_MIN_MS;
  #checkedMs = 0;
  /** When the site's run of answered heartbeats began. @type {number | undefined} */
  #workingSinceMs;

  /** @param {import("../../lib/api/connection.js").Connection} connection */
  constructor(connection) {
    this.#connection = connection;
  }

  /**
   * While the page is at another site, sends a copy of a heartbeat to `site`, and moves there once that works again.
   * @param {string} site @param {CallRequest<"AgentService/Heartbeat">} heartbeat
   */
  async check(site, heartbeat) {
    const connection = this.#connection;
    const nowMs = Date.now();
    const url = connection.info.peek()?.endpoints.find((endpoint) => endpoint.site === site)?.url;
    if (!url || connection.endpoint.peek()?.site === site) {
      this.#workingSinceMs = undefined;
      if (nowMs - this.#checkedMs >= STABLE_MS) this.#waitMs = WAIT_MIN_MS;
      return;
    }
    // A token that was meant for TLS is never sent in plain text.
    if (connection.url.peek().startsWith("https:") && !url.startsWith("https:")) return;
    if (nowMs - this.#checkedMs < CHECK_INTERVAL_MS) return;
    this.#checkedMs = nowMs;
    const options = { token: connection.token, timeoutMs: TIMEOUT_MS };
    const response = await unary(url, "AgentService/Heartbeat", heartbeat, options).catch(() => undefined);
    this.#workingSinceMs = response ? (this.#workingSinceMs ?? nowMs) : undefined;
    if (nowMs - (this.#workingSinceMs ?? nowMs) < this.#waitMs) return;
    this.#workingSinceMs = undefined;
    this.#waitMs = Math.min(2 * this.#waitMs, WAIT_MAX_MS);
    connection.prefer(site);
  }
}
