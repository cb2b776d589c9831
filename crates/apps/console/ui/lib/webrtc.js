// One audio connection between the browser and Asterisk, for the softphone and the widget.
//
// The offer is complete, so signaling is one request. Invariant: a link that has closed holds no microphone.

import { signal } from "../vendor/signals-core.js";
import { ApiError } from "./api/connect.js";
import { sleep } from "./api/connection.js";

/** The reasons of the `ApiError`s that come from the browser. The page words them. */
const AUDIO_PROBLEMS = /** @type {const} */ ([
  "INSECURE_ORIGIN",
  "MICROPHONE_DENIED",
  "MICROPHONE_MISSING",
  "MICROPHONE_BUSY",
  "AUDIO_FAILED",
]);
/** A STUN or TURN server that does not answer would otherwise delay the offer for many seconds. */
const GATHERING_MS = 1_000;
const CONNECTING_MS = 10_000;
/** Asterisk ends a connection that has been silent for this long. */
const INTERRUPTION_MS = 4_000;
const MEASURING_MS = 2_000;

/** @typedef {(typeof AUDIO_PROBLEMS)[number]} AudioProblem */
/** @typedef {"good" | "fair" | "poor"} Quality */
/** The totals of received packets, and the current delays. @typedef {{received: number, lost: number, jitterMs: number, roundTripMs: number}} Sample */
/** An empty ID is the system's default. @typedef {{iceServers?: RTCIceServer[], microphoneId?: string, speakerId?: string}} Options */

/** @param {AudioProblem} reason @param {unknown} [cause] */
const problem = (reason, cause) => new ApiError({ reason, message: String(cause ?? reason) });

/** Returns why the browser has no audio, or undefined for any other error. @param {{reason: string}} error */
export const audioProblem = (error) => AUDIO_PROBLEMS.find((reason) => reason === error.reason);

/** Explains a failure of `getUserMedia`. @param {string} name The exception's name. @returns {AudioProblem} */
export function microphoneProblem(name) {
  if (name === "NotAllowedError" || name === "SecurityError") return "MICROPHONE_DENIED";
  return name === "NotFoundError" || name === "OverconstrainedError" ? "MICROPHONE_MISSING" : "MICROPHONE_BUSY";
}

/** Opens a microphone, or the default one if it is gone. @param {string} id @throws {ApiError} */
async function openMicrophone(id) {
  if (!isSecureContext) throw problem("INSECURE_ORIGIN");
  const open = (/** @type {MediaTrackConstraints | true} */ audio) => navigator.mediaDevices.getUserMedia({ audio });
  const stream = await (id ? open({ deviceId: { exact: id } }).catch(() => open(true)) : open(true)).catch((error) =>
    Promise.reject(problem(microphoneProblem(error.name), error)),
  );
  return /** @type {MediaStreamTrack} */ (stream.getAudioTracks()[0]);
}

/** Asks for the permission to use a microphone. @throws {ApiError} */
export async function checkMicrophone() {
  (await openMicrophone("")).stop();
}

/** Lists the devices, which have names only after `checkMicrophone`. Some browsers cannot choose a speaker. */
export async function listDevices() {
  const devices = isSecureContext ? await navigator.mediaDevices.enumerateDevices() : [];
  const ofKind = (/** @type {MediaDeviceKind} */ kind) =>
    devices.filter((device) => device.kind === kind && device.deviceId && device.deviceId !== "default");
  return {
    microphones: ofKind("audioinput"),
    speakers: "setSinkId" in HTMLMediaElement.prototype ? ofKind("audiooutput") : [],
  };
}

/** Rates the time between two samples. Without packets, as during some holds, there is no rating. @param {Sample} before @param {Sample} now @returns {Quality | undefined} */
export function rateQuality(before, now) {
  const [received, lost] = [now.received - before.received, Math.max(0, now.lost - before.lost)];
  if (received + lost <= 0) return undefined;
  const loss = lost / (received + lost);
  if (loss > 0.08 || now.roundTripMs > 600 || now.jitterMs > 100) return "poor";
  return loss > 0.02 || now.roundTripMs > 300 || now.jitterMs > 40 ? "fair" : "good";
}

/** @param {RTCPeerConnection} peer @returns {Promise<Sample>} */
async function takeSample(peer) {
  const sample = { received: 0, lost: 0, jitterMs: 0, roundTripMs: 0 };
  (await peer.getStats()).forEach((report) => {
    if (report.type === "candidate-pair" && report.nominated)
      sample.roundTripMs = 1000 * (report.currentRoundTripTime ?? 0);
    if (report.type !== "inbound-rtp") return;
    sample.received = report.packetsReceived ?? 0;
    sample.lost = report.packetsLost ?? 0;
    sample.jitterMs = 1000 * (report.jitter ?? 0);
  });
  return sample;
}

/** Returns an offer with the candidates that were found in time. @param {RTCPeerConnection} peer */
async function completeOffer(peer) {
  const gathered = new AbortController();
  peer.onicegatheringstatechange = () => peer.iceGatheringState === "complete" && gathered.abort();
  await peer.setLocalDescription();
  await sleep(GATHERING_MS, gathered.signal);
  return peer.localDescription?.sdp ?? "";
}

/** A link is used once. After it has closed, join with a new one. */
export class AudioLink {
  /** `failed` and `closed` are final. `closed` follows `close`, or a hang-up that the browser notices. */
  state = signal(/** @type {"connecting" | "connected" | "interrupted" | "failed" | "closed"} */ ("connecting"));
  quality = signal(/** @type {Quality | undefined} */ (undefined));

  #closing = new AbortController();
  #output = new Audio();
  #isMuted = false;
  /** @type {RTCPeerConnection | undefined} */
  #peer;
  /** @type {RTCRtpSender | undefined} */
  #sender;
  /** @type {MediaStreamTrack | undefined} */
  #microphone;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #deadline;

  /**
   * Opens the microphone, and negotiates. Resolves once the answer is applied, and `state` tells the rest. If the link
   * is closed before that, it resolves without connecting.
   * @param {Options} options @param {(offerSdp: string) => Promise<string>} exchange Returns the answer.
   * @throws {ApiError} The error of `exchange`, or one with a reason in `AUDIO_PROBLEMS`.
   */
  async connect({ iceServers = [], microphoneId = "", speakerId = "" }, exchange) {
    try {
      await this.setMicrophone(microphoneId);
      if (!this.#microphone || this.isOver()) return;
      const peer = this.#createPeer(iceServers, this.#microphone);
      void this.setSpeaker(speakerId);
      // The promises of a closed peer never settle.
      const closed = new Promise((resolve) => this.#closing.signal.addEventListener("abort", resolve));
      const offerSdp = await Promise.race([completeOffer(peer), closed]);
      if (this.isOver()) return;
      const sdp = await exchange(String(offerSdp));
      if (this.isOver()) return;
      this.#failAfter(CONNECTING_MS);
      await Promise.race([peer.setRemoteDescription({ type: "answer", sdp }), closed]);
      void this.#measure(peer);
    } catch (error) {
      this.#end("failed");
      throw error instanceof ApiError ? error : problem("AUDIO_FAILED", error);
    }
  }

  /** Returns true once the link has failed or closed. An effect that calls this follows it. */
  isOver() {
    return this.state.value === "failed" || this.state.value === "closed";
  }

  /** A muted link sends silence, so Asterisk keeps it. @param {boolean} isMuted */
  setMuted(isMuted) {
    this.#isMuted = isMuted;
    if (this.#microphone) this.#microphone.enabled = !isMuted;
  }

  /** Sends a key of the keypad: a digit, `*` or `#`. Returns false if that is not possible. @param {string} key */
  sendTone(key) {
    const tones = this.#sender?.dtmf;
    if (this.state.peek() !== "connected" || !tones?.canInsertDTMF) return false;
    tones.insertDTMF(tones.toneBuffer + key);
    return true;
  }

  /** Switches the microphone. After a failure, the old one stays. @param {string} id @throws {ApiError} */
  async setMicrophone(id) {
    const track = await openMicrophone(id);
    if (this.isOver()) return track.stop();
    track.enabled = !this.#isMuted;
    // An unplugged headset gives way to the default microphone.
    track.onended = () => this.setMicrophone("").catch(() => this.#end("failed"));
    const old = this.#microphone;
    this.#microphone = track;
    await this.#sender?.replaceTrack(track).catch(() => this.#end("failed"));
    old?.stop();
  }

  /** Switches the speaker. One that is gone leaves the sound where it is. @param {string} id */
  async setSpeaker(id) {
    await this.#output.setSinkId?.(id).catch(() => {});
  }

  close() {
    this.#end("closed");
  }

  /** @param {RTCIceServer[]} servers @param {MediaStreamTrack} microphone */
  #createPeer(servers, microphone) {
    const peer = new RTCPeerConnection({ iceServers: servers });
    this.#peer = peer;
    this.#sender = peer.addTrack(microphone, new MediaStream([microphone]));
    peer.ontrack = ({ track, receiver: { transport } }) => {
      this.#output.srcObject = new MediaStream([track]);
      // A page that uses the microphone may play without a click, so this fails only if the link closes first.
      this.#output.play().catch(() => {});
      if (transport) transport.onstatechange = () => transport.state === "closed" && this.close();
    };
    peer.onconnectionstatechange = () => this.#follow(peer.connectionState);
    return peer;
  }

  /** @param {RTCPeerConnectionState} state */
  #follow(state) {
    if (this.isOver()) return;
    if (state === "failed") this.#end("failed");
    if (state === "connected") {
      clearTimeout(this.#deadline);
      this.state.value = "connected";
    }
    if (state === "disconnected") {
      this.#failAfter(INTERRUPTION_MS);
      this.state.value = "interrupted";
    }
  }

  /** @param {number} ms */
  #failAfter(ms) {
    clearTimeout(this.#deadline);
    this.#deadline = setTimeout(() => this.#end("failed"), ms);
  }

  /** @param {RTCPeerConnection} peer */
  async #measure(peer) {
    let before = { received: 0, lost: 0, jitterMs: 0, roundTripMs: 0 };
    for (;;) {
      await sleep(MEASURING_MS, this.#closing.signal);
      if (this.isOver()) return;
      const now = await takeSample(peer).catch(() => before);
      this.quality.value = rateQuality(before, now) ?? this.quality.peek();
      before = now;
    }
  }

  /** @param {"failed" | "closed"} state */
  #end(state) {
    if (this.#closing.signal.aborted) return;
    this.#closing.abort();
    clearTimeout(this.#deadline);
    this.#peer?.close();
    this.#microphone?.stop();
    this.#output.srcObject = null;
    this.state.value = state;
  }
}
