// Follows an account's notices as an open widget does, on a connection of its own.

import { once } from "node:events";
import { Agent, request } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

import { methodPath } from "../../../crates/apps/console/ui/lib/api/connect.js";

const PATIENCE_MS = 60_000;

/**
 * Resolves after the first answer. The result's `received` is a promise of the time, on the system clock, at which a
 * notice with `text` arrives.
 */
export async function watchNotices(url, account, text) {
  const [agent, deadline] = [new Agent({ keepAlive: true, maxSockets: 1 }), Date.now() + PATIENCE_MS];
  async function poll(version) {
    if (Date.now() > deadline) throw new Error(`the notice did not arrive within ${PATIENCE_MS} ms`);
    const options = { agent, method: "POST", headers: { "content-type": "application/json" } };
    const call = request(url + methodPath("IncidentService/WatchNotices"), options).end(
      JSON.stringify({ account, language: "en", version }),
    );
    const [response] = await once(call, "response");
    const body = await json(response);
    if (response.statusCode === 200) return body;
    if (!body.retryAfterMs) throw new Error(`WatchNotices: ${body.reason}: ${body.message}`);
    await sleep(body.retryAfterMs);
    return poll(version);
  }
  async function receive(answer) {
    while (!answer.notices.some((notice) => notice.text === text)) answer = await poll(answer.version);
    return performance.timeOrigin + performance.now();
  }
  return { received: receive(await poll("")) };
}
