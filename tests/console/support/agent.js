// Streams, and an agent, without a browser.

import { serverStream } from "../../../crates/apps/console/ui/lib/api/connect.js";
import { apiClient } from "./cluster.js";
import { PASSWORD, newId } from "./fixtures.js";

/** Opens a stream, and yields its responses one by one. */
export async function* responsesOf(url, method, request, options) {
  for await (const responses of serverStream(url, method, request, options)) yield* responses;
}

/** Reads a stream until `signal` fires. The server can end a stream, and expects the client to open it again. */
export async function follow(url, method, request, { token, signal }, onResponse) {
  for (let isResumable = true; isResumable; ) {
    let count = 0;
    isResumable = false;
    try {
      for await (const response of responsesOf(url, method, request, { token, signal })) {
        // A stream that ends with its first response was refused.
        isResumable = ++count > 1 && !!response.ended;
        await onResponse(response);
      }
    } catch (error) {
      if (signal.aborted) return;
      throw error;
    }
  }
}

/**
 * Logs in a ready agent who accepts every offer until `signal` fires or their session ends.
 * Returns the array that collects the responses on their stream.
 */
export async function startAgent(url, agent, signal) {
  const { token } = await apiClient(url)("AuthService/SignIn", { name: agent, password: PASSWORD });
  const api = apiClient(url, token);
  const hello = { agent, requestId: newId(), deviceId: newId(), status: { ready: true } };
  const { session, heartbeatMs } = await api("AgentService/LogIn", hello);
  const heartbeats = setInterval(
    () => api("AgentService/Heartbeat", { agent, session }).catch(() => {}),
    Number(heartbeatMs),
  );
  const responses = [];
  async function onResponse(response) {
    responses.push(response);
    const { offerId, ownerEpoch } = response.offer ?? {};
    if (offerId) await api("AgentService/AcceptOffer", { agent, session, requestId: newId(), offerId, ownerEpoch });
  }
  const request = { hello: { ...hello, requestId: newId(), session } };
  // A test notices a failure by the conversation that is not accepted.
  void follow(url, "AgentService/AgentSession", request, { token, signal }, onResponse)
    .catch(() => {})
    .finally(() => clearInterval(heartbeats));
  return responses;
}
