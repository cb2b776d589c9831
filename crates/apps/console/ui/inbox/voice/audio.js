// This tab's audio in the user's call.
//
// Invariant: at most one tab carries a call. The cluster knows only the latest connection, a lock keeps the tabs of
// one browser from replacing each other's, and the tab in which the user acted has a head start on other devices.

import { me } from "../../app/session.js";
import { toast } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { computed, effect, signal } from "../../lib/preact.js";
import { load, save } from "../../lib/storage.js";
import { AudioLink, audioProblem } from "../../lib/webrtc.js";
import { t } from "./messages.js";
import { audioStep, isMonitoring } from "./model.js";
import { audioOptions, softphone, worded } from "./softphone.js";

/** The call that this tab has asked for or carries. It survives a reload. @typedef {{conversationId: string, callId: string, leg: number, isMuted: boolean}} Claim */

const NO_CLAIM = { conversationId: "", callId: "", leg: 0, isMuted: false };
const HEAD_START_MS = 3_000;
const RETRY_MS = 1_500;
const JOIN = { patienceMs: 5_000 };

export const claim = signal(/** @type {Claim} */ (load("call", NO_CLAIM, "sessionStorage")));
export const link = signal(/** @type {AudioLink | undefined} */ (undefined));
/** Where the user's audio is. */
export const place = signal(/** @type {"here" | "phone" | "elsewhere"} */ ("here"));
/** Why this tab cannot join. It tries again only when the user asks. */
export const obstacle = signal(/** @type {import("../../lib/api/connect.js").ApiError | undefined} */ (undefined));
export const hasConnected = signal(false);
/** @type {{value: import("./model.js").AudioState}} */
export const audioState = computed(() => {
  const state = link.value?.state.value ?? "closed";
  return state === "failed" || state === "closed" ? "none" : state;
});

/** Counts the joins that have started or finished. A poll that overlaps one says nothing about the connection. */
export let joinCount = 0;
let isJoining = false;
let nextJoinMs = 0;
/** Since when no tab has had the audio. @type {number | undefined} */
let unattendedSinceMs;
let releaseLock = () => {};

effect(() => save("call", claim.value.conversationId ? claim.value : undefined, "sessionStorage"));
effect(() => link.value?.setMuted(claim.value.isMuted));
effect(() => {
  if (audioState.value === "connected") hasConnected.value = true;
});

/** Makes this tab the first choice for a conversation's call. @param {string} conversationId */
export function claimCall(conversationId, callId = "") {
  if (!link.peek()) claim.value = { ...NO_CLAIM, conversationId, callId };
}

/** Names the call that the user has muted, so that it stays muted in the tab that takes it over. */
const mutedKey = () => `mutedCall.${me().name}`;

export function toggleMute() {
  const isMuted = !claim.value.isMuted;
  claim.value = { ...claim.value, isMuted };
  save(mutedKey(), isMuted ? claim.value.callId : undefined);
}

/** Takes the browser's lock, and returns false if another tab has it. @param {boolean} steal @returns {Promise<boolean>} */
function takeLock(steal) {
  // Without TLS there are no locks, and the microphone's error says why there is no audio.
  if (!navigator.locks) return Promise.resolve(true);
  return new Promise((resolve) => {
    /** @param {Lock | null} lock */
    function hold(lock) {
      resolve(!!lock);
      return lock && new Promise((release) => (releaseLock = () => release(undefined)));
    }
    const options = steal ? { steal } : { ifAvailable: true };
    // The request is rejected when another tab takes the lock.
    navigator.locks.request(`antiphon.call.${me().name}`, options, hold).catch(() => resolve(false));
  });
}

function disconnect() {
  link.peek()?.close();
  link.value = undefined;
  releaseLock();
}

/** Forgets the call, which is over for the user. */
export function releaseAudio() {
  disconnect();
  claim.value = NO_CLAIM;
  obstacle.value = undefined;
  place.value = "here";
  hasConnected.value = false;
  unattendedSinceMs = undefined;
}

/** @param {string} callId @param {voice.Participation_Role | undefined} role @param {string} offerSdp */
function sendOffer(callId, role, offerSdp) {
  const whisper = role === "ROLE_WHISPERING";
  return whisper || role === "ROLE_LISTENING"
    ? connection.call("CallService/MonitorCall", { callId, offerSdp, whisper }, JOIN)
    : connection.call("CallService/JoinCall", { callId, offerSdp }, JOIN);
}

/**
 * Connects this tab. Unless it `insists`, it does nothing while another tab of this browser has the call.
 * @param {import("./model.js").Current} current @param {voice.Participation_Role | undefined} role @param {boolean} insists
 * @throws {import("../../lib/api/connect.js").ApiError}
 */
export async function join({ call: { callId }, listedIn }, role, insists) {
  if (isJoining) return;
  isJoining = true;
  joinCount++;
  try {
    if (!link.peek() && !(await takeLock(insists))) return;
    const [next, earlier] = [new AudioLink(), claim.peek().callId === callId ? claim.peek() : NO_CLAIM];
    link.peek()?.close();
    // The earlier connection stays this tab's until the new one has a number.
    const isMuted = earlier.isMuted || load(mutedKey(), "") === callId;
    claim.value = { ...earlier, conversationId: listedIn, callId, isMuted };
    link.value = next;
    place.value = "here";
    obstacle.value = undefined;
    await next.connect(await audioOptions(), async (offerSdp) => {
      const { answerSdp, leg } = await sendOffer(callId, role, offerSdp);
      if (!next.isOver()) claim.value = { ...claim.peek(), leg };
      return answerSdp;
    });
  } catch (error) {
    disconnect();
    throw worded(error);
  } finally {
    isJoining = false;
    joinCount++;
    nextJoinMs = Date.now() + RETRY_MS;
  }
}

/** Joins, and keeps a failure that another attempt would repeat. @param {import("./model.js").Current} current @param {boolean} insists */
export function rejoin(current, insists) {
  return join(current, current.call.participation?.role, insists).catch((error) => {
    if (audioProblem(error) || error.reason === "FIELD_INVALID") obstacle.value = error;
  });
}

/** Brings the audio in line with a call that was just read. @param {import("./model.js").Current} current */
export function followCall(current) {
  const { call, listedIn } = current;
  const own = claim.peek();
  const isClaimed = own.callId === call.callId || own.conversationId === listedIn;
  if (own.callId === call.callId && own.conversationId !== listedIn) claim.value = { ...own, conversationId: listedIn };
  const state = isJoining ? "joining" : audioState.value === "none" ? "none" : "open";
  const step = audioStep(call, { leg: own.callId === call.callId ? own.leg : 0, state }, !!softphone.peek()?.phone);
  if (step === "phone" || step === "elsewhere") {
    releaseAudio();
    place.value = step;
  }
  if (step !== "join") return;
  place.value = "here";
  unattendedSinceMs ??= Date.now();
  const isDue = isClaimed || (!isMonitoring(call) && Date.now() - unattendedSinceMs >= HEAD_START_MS);
  if (!isDue || obstacle.peek() || Date.now() < nextJoinMs) return;
  if (link.peek()?.state.peek() === "failed" && !hasConnected.peek()) toast(t("problem-AUDIO_FAILED"), "bad");
  void rejoin(current, false);
}

/** Ends this tab's connection as the page goes away, so that the caller hears music at once. The claim stays for a reload. */
export function leavePage() {
  const { callId, leg } = claim.peek();
  if (link.peek() && leg > 0) {
    const request = { requestId: newId(), callId, action: /** @type {const} */ ("CALL_ACTION_LEAVE"), leg };
    connection.call("CallService/ControlCall", request, { keepalive: true, patienceMs: 0 }).catch(() => {});
  }
  disconnect();
}
