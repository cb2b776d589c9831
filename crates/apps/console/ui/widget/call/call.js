// A visitor's call to the agent of their chat. It continues while the panel is closed.
//
// Invariant: a call is in progress until the server has been notified of its end, so that request cannot end the next one.

import { toApiError } from "../../lib/api/connect.js";
import { connection, newId, sleep } from "../../lib/api/connection.js";
import { signal } from "../../lib/preact.js";
import { AudioLink, audioProblem } from "../../lib/webrtc.js";

/** @typedef {"denied" | "noMicrophone" | "insecure" | "failed" | "interrupted"} Problem */

const POLL_MS = 1_000;
/** @type {Record<import("../../lib/webrtc.js").AudioProblem, Problem>} */
const PROBLEMS = {
  INSECURE_ORIGIN: "insecure",
  MICROPHONE_DENIED: "denied",
  MICROPHONE_MISSING: "noMicrophone",
  MICROPHONE_BUSY: "noMicrophone",
  AUDIO_FAILED: "failed",
};

export class WebCall {
  isInProgress = signal(true);
  isMuted = signal(false);
  /** The server's latest description of the call. */
  status = signal(/** @type {voice.GetWebCallResponse | undefined} */ (undefined));
  problem = signal(/** @type {Problem | undefined} */ (undefined));

  /** True while the server has a call that this page started. */
  #isOpen = false;

  /** @param {string} conversationId @param {AudioLink} link */
  constructor(conversationId, link = new AudioLink()) {
    this.conversationId = conversationId;
    this.link = link;
  }

  /** Makes the call, and resolves when it is over. @param {voice.IceServer[]} iceServers @param {AbortSignal} sessionEnd */
  async run(iceServers, sessionEnd) {
    const over = new AbortController();
    const stop = this.link.state.subscribe(() => this.link.isOver() && over.abort());
    sessionEnd.addEventListener("abort", () => this.link.close(), { signal: over.signal });
    addEventListener("pagehide", () => this.#leave(), { signal: over.signal });
    try {
      await this.link.connect({ iceServers }, (offerSdp) => this.#start(offerSdp));
      await this.#follow(over.signal);
    } catch (error) {
      this.problem.value = PROBLEMS[audioProblem(toApiError(error)) ?? "AUDIO_FAILED"];
    }
    stop();
    // After the session, the token is another person's.
    if (!sessionEnd.aborted) await this.#leave();
    this.isInProgress.value = false;
  }

  toggleMute() {
    this.isMuted.value = !this.isMuted.peek();
    this.link.setMuted(this.isMuted.peek());
  }

  /** @param {string} offerSdp */
  async #start(offerSdp) {
    const request = { conversationId: this.conversationId, offerSdp };
    // A repeated request would find the call that the first one has started.
    const { answerSdp } = await connection.call("CallService/StartWebCall", request, { patienceMs: 0 });
    this.#isOpen = true;
    return answerSdp;
  }

  /** Reads the call's state until the audio ends. The audio does not need the nodes, so a failed read ends nothing. @param {AbortSignal} signal */
  async #follow(signal) {
    let hasTalked = false;
    while (!signal.aborted) {
      const status = await connection
        .call("CallService/GetWebCall", { conversationId: this.conversationId }, { signal, patienceMs: 0 })
        .catch(() => this.status.peek());
      this.status.value = status;
      hasTalked ||= status?.state === "CALL_STATE_TALKING";
      if (status?.state === "CALL_STATE_ENDED") {
        this.#isOpen = false;
        this.link.close();
      }
      await sleep(POLL_MS, signal);
    }
    if (this.link.state.peek() === "failed") this.problem.value = hasTalked ? "interrupted" : "failed";
  }

  /** If the server does not get this request, it notices the silence within seconds. */
  async #leave() {
    this.link.close();
    if (!this.#isOpen) return;
    this.#isOpen = false;
    const request = { requestId: newId(), conversationId: this.conversationId };
    await connection.call("CallService/EndWebCall", request, { keepalive: true, patienceMs: 5_000 }).catch(() => {});
  }
}
