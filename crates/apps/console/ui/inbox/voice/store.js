// The user's call, which is polled for as long as they have a conversation on a phone line, or monitor one.
//
// Invariant: a poll that fails changes nothing. The audio does not pass through the nodes, so it outlives them.

import { navigate } from "../../app/router.js";
import { toast } from "../../components/toast.js";
import { connection, sleep } from "../../lib/api/connection.js";
import { batch, computed, effect, signal, untracked } from "../../lib/preact.js";
import { conversations } from "../agent/store.js";
import { stageOf } from "../agent/work.js";
import { isInboxShown, minePath, openId } from "../paths.js";
import { audioState, claim, followCall, joinCount, link, releaseAudio } from "./audio.js";
import { eventText } from "./labels.js";
import { t } from "./messages.js";
import { failureOf, findCurrent, hasLeftUser, isLive, isMonitoring } from "./model.js";
import { isPhoneLine, softphone } from "./softphone.js";

/** @typedef {import("./model.js").Readings} Readings */

const POLL_MS = 1_000;
/** The pause while the agent has only a callback. Its customer may call again, or another tab may call them. */
const IDLE_POLL_MS = 3_000;
/** The reasons for which a conversation has no calls for the user. */
const NO_ACCESS = new Set(["CONVERSATION_NOT_FOUND", "NOT_FOUND", "NOT_OWNER", "PERMISSION_DENIED"]);

export const current = signal(/** @type {import("./model.js").Current | undefined} */ (undefined));
/** The latest calls of the conversations that are polled. */
export const readings = signal(/** @type {Readings} */ (new Map()));
/** The user's last call, if it failed and they have not dismissed it. */
export const failedCall = signal(/** @type {voice.Call | undefined} */ (undefined));

const phoneWork = computed(() =>
  conversations.value.filter(
    (work) => isPhoneLine(work.summary.account) && ["active", "onHold"].includes(stageOf(work)),
  ),
);
const polledIds = computed(() => {
  const { listedIn, call } = current.value ?? {};
  const ids = [...phoneWork.value.map(({ id }) => id), claim.value.conversationId, listedIn, call?.conversationId];
  return softphone.value ? [...new Set(ids.flatMap((id) => id || []))] : [];
});

let pause = new AbortController();
let isPolling = false;
let seenMs = 0;

/** Returns the call that the user handles or is consulted about in a conversation. @param {string | undefined} id */
export function callIn(id) {
  const { listedIn, call } = current.value ?? {};
  return id && listedIn === id ? call : undefined;
}

/** Returns true during a call of the user's own, unlike one that they monitor. */
export const isOnCall = () => !!current.value && !isMonitoring(current.value.call);

/** Reads the call now, instead of after the pause. */
export function pollNow() {
  pause.abort();
  if (!isPolling) void poll();
}

/** Returns the calls of the conversations that answer. @param {string[]} ids */
async function read(ids) {
  const fresh = /** @type {Readings} */ (new Map());
  /** @param {string} conversationId */
  const readOne = (conversationId) =>
    connection.call("CallService/ListCalls", { conversationId }, { patienceMs: 0, timeoutMs: 3_000 }).then(
      ({ calls }) => fresh.set(conversationId, calls),
      (error) => NO_ACCESS.has(error.reason) && fresh.set(conversationId, []),
    );
  await Promise.all(ids.map(readOne));
  return fresh;
}

/** Tells the agent that the party they called has gone. @param {voice.Call} before @param {voice.Call} call */
function announceThirdParty(before, call) {
  const lastMs = Number(before.events.at(-1)?.wallMs ?? 0);
  const left = call.events.findLast(({ kind, wallMs }) => kind === "KIND_THIRD_PARTY_LEFT" && Number(wallMs) > lastMs);
  if (!left || left.outcome === "CALL_OUTCOME_ENDED_BY_STAFF" || call.participation?.role !== "ROLE_AGENT") return;
  const text = call.held ? `${eventText(left)} ${t("stillHeld")}` : eventText(left);
  toast(text, failureOf(left.outcome) ? "bad" : "accent");
}

/** Opens a call's own conversation in place of the consultation in which it was handed over. @param {string} consultationId @param {string} id */
function openHandedOver(consultationId, id) {
  if (isInboxShown() && (!openId() || openId() === consultationId)) navigate(minePath(id), { replace: true });
}

/** Ends the user's part in a call, and keeps its result if it failed. @param {string} callId @param {Readings} fresh */
function finish(callId, fresh) {
  const ended = [...fresh.values()].flat().find((call) => call.callId === callId && !isLive(call));
  const role = current.peek()?.call.participation?.role ?? "ROLE_AGENT";
  if (ended && failureOf(ended.outcome) && role === "ROLE_AGENT") failedCall.value = ended;
  current.value = undefined;
  releaseAudio();
}

/** @param {Readings} fresh */
function apply(fresh) {
  const audibleId = audioState.value === "connected" ? claim.peek().callId : undefined;
  const [previous, found] = [current.peek(), findCurrent(fresh, audibleId)];
  if (previous && previous.call.callId !== found?.call.callId) {
    if (!found && !hasLeftUser(previous, fresh, Date.now() - seenMs)) return;
    finish(previous.call.callId, fresh);
  } else if (previous && found) {
    announceThirdParty(previous.call, found.call);
    if (previous.listedIn !== found.listedIn && found.call.participation?.role === "ROLE_AGENT")
      openHandedOver(previous.listedIn, found.listedIn);
  }
  if (found) {
    seenMs = Date.now();
    current.value = found;
    failedCall.value = undefined;
    followCall(found);
    return;
  }
  // A call can fail before its first poll, or end during a reload.
  const { conversationId, callId } = claim.peek();
  const isAwaited = !callId && phoneWork.peek().some(({ id }) => id === conversationId);
  const isJoining = link.peek() && claim.peek().leg === 0;
  if (fresh.has(conversationId) && !isAwaited && !isJoining) finish(callId, fresh);
}

async function poll() {
  isPolling = true;
  for (let ids = polledIds.peek(); ids.length > 0; ids = polledIds.peek()) {
    pause = new AbortController();
    const [joinsBefore, claimBefore] = [joinCount, claim.peek().callId];
    const fresh = await read(ids);
    const isOutdated = joinCount !== joinsBefore || claim.peek().callId !== claimBefore;
    batch(() => {
      readings.value = new Map([...[...readings.peek()].filter(([id]) => ids.includes(id)), ...fresh]);
      if (!isOutdated) apply(fresh);
    });
    const isUrgent = current.peek() || link.peek() || phoneWork.peek().some(({ summary }) => !summary.asynchronous);
    if (!isOutdated) await sleep(isUrgent ? POLL_MS : IDLE_POLL_MS, pause.signal);
  }
  readings.value = new Map();
  isPolling = false;
}

/** Polls whenever there is something to poll, and at once when that or the audio changes. */
export function startPolling() {
  const trigger = computed(() => (polledIds.value.length > 0 ? `${polledIds.value} ${audioState.value}` : ""));
  effect(() => {
    if (trigger.value) untracked(pollNow);
  });
}
