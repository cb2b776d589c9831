// An agent without a browser.

import { serverStream } from "../../../crates/apps/console/ui/lib/connect.js";
import { apiClient } from "./cluster.js";
import { PASSWORD, newId } from "./fixtures.js";

/** Logs in a ready agent who accepts every offer until `signal` fires or their session ends. */
export async function startAgent(url, agent, signal) {
  const { token } = await apiClient(url)("AuthService/SignIn", { name: agent, password: PASSWORD });
  const api = apiClient(url, token);
  const hello = { agent, requestId: newId(), deviceId: newId(), status: { ready: true } };
  const { session, heartbeatMs } = await api("AgentService/LogIn", hello);
  const heartbeats = setInterval(() => api("AgentService/Heartbeat", { agent, session }).catch(() => {}), Number(heartbeatMs));
  async function acceptOffers() {
    const request = { hello: { ...hello, requestId: newId(), session } };
    for await (const { offer } of serverStream(url, "AgentService/AgentSession", request, { token, signal })) {
      if (offer) await api("AgentService/AcceptOffer", { agent, session, requestId: newId(), offerId: offer.offerId, ownerEpoch: offer.ownerEpoch });
    }
  }
  // A test notices a failure by the conversation that is not accepted.
  void acceptOffers().catch(() => {}).finally(() => clearInterval(heartbeats));
}
