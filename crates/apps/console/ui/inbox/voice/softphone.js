// The user's softphone: whether the cluster has one, its lines, and this browser's devices.

import { ApiError } from "../../lib/api/connect.js";
import { connection } from "../../lib/api/connection.js";
import { signal } from "../../lib/preact.js";
import { storedSignal } from "../../lib/storage.js";
import { audioProblem } from "../../lib/webrtc.js";
import { t } from "./messages.js";

/** The TURN credentials last for a day, and a call must not outlive them. */
const FRESH_MS = 3_600_000;

/** Undefined until it has loaded, and in a cluster without Asterisk. */
export const softphone = signal(/** @type {voice.GetSoftphoneResponse | undefined} */ (undefined));
/** The IDs of the chosen devices. An empty one is the system's default. */
export const devices = { microphone: storedSignal("microphone", ""), speaker: storedSignal("speaker", "") };

let loadedMs = 0;

/** @param {{patienceMs?: number}} [options] @throws {ApiError} */
export async function refreshSoftphone(options) {
  const loaded = await connection.call("CallService/GetSoftphone", {}, options);
  softphone.value = loaded.enabled ? loaded : undefined;
  loadedMs = Date.now();
}

/** Returns true if an account's conversations are calls. @param {string | undefined} account */
export const isPhoneLine = (account) => !!softphone.value?.accounts.includes(account ?? "");

/** Returns true if what is open is a call, a callback or a voicemail. @param {import("../ticket/page.js").Item} item */
export function isPhoneItem({ ticket, work, watched }) {
  const conversation = work?.summary ?? (ticket ? undefined : watched?.conversation);
  return conversation ? isPhoneLine(conversation.account) : ticket?.channel === "TICKET_CHANNEL_PHONE";
}

/** Returns what a new `AudioLink` needs. */
export async function audioOptions() {
  if (Date.now() - loadedMs > FRESH_MS) await refreshSoftphone({ patienceMs: 0 }).catch(() => {});
  return {
    iceServers: softphone.peek()?.iceServers,
    microphoneId: devices.microphone.peek(),
    speakerId: devices.speaker.peek(),
  };
}

/** Translates the message of an error that is particular to calls. @param {unknown} error */
export function worded(error) {
  if (!(error instanceof ApiError)) throw error;
  const problem = audioProblem(error);
  if (problem) error.message = t(`problem-${problem}`);
  if (error.reason === "NODE_UNREACHABLE") error.message = t("unreachable");
  if (error.reason === "AGENT_AT_CAPACITY") error.message = t("atCapacity");
  return error;
}
