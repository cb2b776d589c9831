// The bar of the user's call, which is above every screen.

import { useCommands } from "../../app/commands.js";
import { useShortcuts } from "../../app/shortcuts.js";
import { icon } from "../../components/icon.js";
import { errorText } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { useAction, useTick } from "../../lib/hooks.js";
import { ariaKeys, keyNames } from "../../lib/keys.js";
import { queueName } from "../../lib/names.js";
import { html, useLayoutEffect, useRef } from "../../lib/preact.js";
import { findWork } from "../agent/store.js";
import { itemPath, minePath } from "../paths.js";
import { draftKey } from "../thread/saved.js";
import { control, leave, phoneDialog } from "./actions.js";
import { audioState, claim, hasConnected, link, obstacle, place, rejoin, toggleMute } from "./audio.js";
import { elapsed, partyName } from "./labels.js";
import { t } from "./messages.js";
import { isMonitoring, statusOf } from "./model.js";

/** @typedef {import("./model.js").Current} Current */
/**
 * A button of the bar. Its shortcut also works while a dialog is open.
 * @typedef {object} Control
 * @property {string} label
 * @property {import("../../components/icon.js").IconName} icon
 * @property {() => unknown} run
 * @property {import("../../lib/keys.js").Shortcut} [key]
 * @property {boolean} [isPressed]
 * @property {string} [style] Further classes.
 */
/** Makes a handler that runs a step unless one is running, and reports its failure. @typedef {(step: () => Promise<unknown>) => () => unknown} Run */

const QUALITY_TONES = { good: "ok", fair: "warn", poor: "bad" };

/** @param {"transfer" | "keypad" | "settings"} name */
const opening = (name) => () => (phoneDialog.value = { name });

/** @param {voice.Call} call @param {Run} run @returns {(Control | false)[]} */
function agentControls(call, run) {
  const send = (/** @type {voice.CallAction} */ action) => run(() => control(call, action));
  const { consultation, held } = call;
  if (consultation) {
    return [
      { label: t("cancelConsultation"), icon: "undo-2", run: send("CALL_ACTION_RESUME") },
      consultation.connected && {
        label: t("completeTransfer"),
        icon: "phone-forwarded",
        style: "primary",
        run: send("CALL_ACTION_COMPLETE_TRANSFER"),
      },
    ];
  }
  if (call.state !== "CALL_STATE_TALKING") return [];
  return [
    {
      label: t("hold"),
      icon: "pause",
      key: "holdCall",
      isPressed: held,
      run: send(held ? "CALL_ACTION_RESUME" : "CALL_ACTION_HOLD"),
    },
    { label: t("transfer"), icon: "phone-forwarded", key: "transferCall", run: opening("transfer") },
  ];
}

/** @param {Current} current @param {Run} run @param {Run} runEnding A slow action must not block the end of the call. */
function controlsOf(current, run, runEnding) {
  const { call } = current;
  const role = call.participation?.role;
  const [isAgent, isHere] = [role === "ROLE_AGENT", place.value === "here"];
  const maySpeak = isHere && role !== "ROLE_LISTENING" && claim.value.callId === call.callId;
  const end = runEnding(() => (isAgent ? control(call, "CALL_ACTION_HANG_UP") : leave(current)));
  const hangUp = call.consultation?.connected ? "hangUpAndTransfer" : "hangUp";
  /** @type {(Control | false)[]} */
  const controls = [
    place.value === "elsewhere" && { label: t("useThisTab"), icon: "monitor", run: () => rejoin(current, true) },
    maySpeak && { label: t("mute"), icon: "mic-off", key: "mute", isPressed: claim.value.isMuted, run: toggleMute },
    ...(isAgent ? agentControls(call, run) : []),
    isAgent && isHere && { label: t("keypad"), icon: "grip", key: "keypad", run: opening("keypad") },
    { label: t("settings"), icon: "headset", style: "square", run: opening("settings") },
    { label: t(isAgent ? hangUp : "leave"), icon: "phone-off", key: "hangUp", style: "danger", run: end },
  ];
  return controls.filter((shown) => !!shown);
}

/** Offers the controls in the palette and under their keys. @param {Control[]} controls */
function useKeys(controls) {
  const latest = useRef(controls);
  latest.current = controls;
  const handlers = Object.fromEntries(controls.flatMap(({ key, run }) => (key ? [[key, run]] : [])));
  useShortcuts(handlers, { worksInDialogs: true });
  const commands = controls
    .filter(({ style }) => style !== "square")
    .map(({ label, key }) => ({
      id: `call ${label}`,
      label: t("callCommand", { action: label }),
      shortcut: key && keyNames(key),
      run: () => latest.current.find((other) => other.label === label)?.run(),
    }));
  useCommands(commands, [JSON.stringify(commands)]);
}

/** @param {Control} shown */
function button({ label, icon: name, run, key, isPressed, style = "" }) {
  return html`<button key=${label} type="button" class="btn ${style}" aria-pressed=${isPressed} aria-keyshortcuts=${key && ariaKeys(key)}
    title=${key ? `${label} (${keyNames(key)})` : label} onClick=${run}>${icon(name)}<span class="label">${label}</span></button>`;
}

/** @param {{current: Current}} props */
function Caller({ current: { call, listedIn } }) {
  const summary = findWork(listedIn)?.summary;
  const anonymous = t(call.direction === "CALL_DIRECTION_WEB" ? "webCaller" : "withheld");
  const name = summary?.customerDisplayName || call.number || anonymous;
  const ticketId = draftKey(listedIn);
  const facts = [name !== call.number && call.number, queueName(summary?.queue), ticketId !== listedIn && ticketId];
  return html`<a class="row caller" href=${isMonitoring(call) ? itemPath(listedIn) : minePath(listedIn)}>
    <span class="tile ${call.held ? "warn" : "ok"}">${icon(isMonitoring(call) ? "ear" : "phone-call")}</span>
    <div>
      <p class="clip"><b>${plain(name)}</b></p>
      <p class="clip soft sm num">${facts.flatMap((fact) => fact || []).map((fact, at) => html`${at > 0 && " · "}${plain(fact)}`)}</p>
    </div>
  </a>`;
}

/** @param {{call: voice.Call}} props */
function Timer({ call }) {
  useTick(500);
  return html`<time class="num" role="timer">${elapsed(call)}</time>`;
}

/** @param {{call: voice.Call, run: Run}} props */
function Recording({ call, run }) {
  if (call.recording === "RECORDING_STATE_UNSPECIFIED") return null;
  const isOn = call.recording === "RECORDING_STATE_ON";
  const toggle = run(() => control(call, isOn ? "CALL_ACTION_PAUSE_RECORDING" : "CALL_ACTION_RESUME_RECORDING"));
  return html`<span class="divider" />
    <span class="state" aria-live="polite"><span class="dot ${isOn ? "bad" : "neutral"}" />${t(isOn ? "recording" : "recordingPaused")}</span>
    ${
      call.participation?.role === "ROLE_AGENT" &&
      html`<button type="button" class="btn small" onClick=${toggle}>${t(isOn ? "pauseRecording" : "resumeRecording")}</button>`
    }`;
}

/** A status replaces the connection's quality. @param {{call: voice.Call}} props */
function Status({ call }) {
  const status = statusOf(call, place.value, audioState.value, hasConnected.value);
  const quality = audioState.value === "connected" && link.value?.quality.value;
  const name = partyName(call.consultation?.agent || call.consultation?.number || "");
  return html`${(status || quality) && html`<span class="divider" />`}
    <span class="state medium" role="status">${status && !obstacle.value && t(status, { name })}</span>
    ${
      quality &&
      (!status || quality !== "good") &&
      html`<span class="state"><span class="row toned ${QUALITY_TONES[quality]}">${icon("signal", "s")}</span>${t(`${quality}Connection`)}</span>`
    }`;
}

/** @param {{current: Current}} props */
export function CallBar({ current }) {
  const { call } = current;
  const [action, ending] = [useAction(), useAction()];
  /** @param {ReturnType<typeof useAction>} tracked @returns {Run} */
  const runner = (tracked) => (step) => () => tracked.run(() => step().catch(toastError));
  const controls = controlsOf(current, runner(action), runner(ending));
  useKeys(controls);
  // These dialogs must not come back with the next call.
  useLayoutEffect(
    () => () => {
      if (["transfer", "keypad", "signOut"].includes(phoneDialog.peek()?.name ?? "")) phoneDialog.value = undefined;
    },
    [],
  );
  return html`<section aria-label=${t("currentCall")} data-audio=${audioState.value}>
    <div class="callbar" data-theme="dark">
      <${Caller} current=${current} /><${Timer} call=${call} />
      <${Recording} call=${call} run=${runner(action)} /><${Status} call=${call} />
      <div class="row end controls" aria-busy=${action.busy || ending.busy}>${controls.map(button)}</div>
    </div>
    ${
      obstacle.value &&
      html`<div class="banner bad">
        ${icon("mic-off")}<p class="grow wrap" role="alert">${errorText(obstacle.value)}</p>
        <button type="button" class="btn small" onClick=${() => rejoin(current, true)}>${t("tryAgain")}</button>
      </div>`
    }
  </section>`;
}
