// The user's phone settings: this browser's devices, a test call, and where they take calls.

import { me } from "../../app/session.js";
import { Dialog } from "../../components/dialog.js";
import { Select } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { ErrorBanner } from "../../components/states.js";
import { toastError } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { html, useEffect, useState } from "../../lib/preact.js";
import { AudioLink, checkMicrophone, listDevices } from "../../lib/webrtc.js";
import { link } from "./audio.js";
import { NumberField, numberLabels } from "./dialogs.js";
import { t } from "./messages.js";
import { dialable } from "./model.js";
import { audioOptions, devices, refreshSoftphone, softphone, worded } from "./softphone.js";
import { current } from "./store.js";

/** Asterisk ends the echo after this long. */
const TEST_MS = 30_000;

/** @param {MediaDeviceInfo[]} found */
function deviceOptions(found) {
  return [["", t("defaultDevice")], ...found.map(({ deviceId, label }) => [deviceId, label])];
}

/** Returns the chosen device, or the default one while it is unplugged. @param {string} id @param {MediaDeviceInfo[]} found */
const present = (id, found) => (found.some(({ deviceId }) => deviceId === id) ? id : "");

/** A choice applies at once, also to a running call. @param {{active?: AudioLink}} props */
function Devices({ active }) {
  const query = useQuery(async () => {
    await checkMicrophone().catch((error) => Promise.reject(worded(error)));
    return listDevices();
  }, []);
  useEffect(() => {
    navigator.mediaDevices?.addEventListener("devicechange", query.reload);
    return () => navigator.mediaDevices?.removeEventListener("devicechange", query.reload);
  }, []);
  const { microphones = [], speakers = [] } = query.data ?? {};
  /** @param {string} id */
  function chooseMicrophone(id) {
    devices.microphone.value = id;
    active?.setMicrophone(id).catch((error) => toastError(worded(error)));
  }
  /** @param {string} id */
  function chooseSpeaker(id) {
    devices.speaker.value = id;
    void active?.setSpeaker(id);
  }
  return html`<${ErrorBanner} error=${query.error} />
    <${Select} label=${t("microphone")} value=${present(devices.microphone.value, microphones)} options=${deviceOptions(microphones)} onChange=${chooseMicrophone} />
    <${Select} label=${t("speaker")} value=${present(devices.speaker.value, speakers)} options=${deviceOptions(speakers)} onChange=${chooseSpeaker} />`;
}

/** @param {{test?: AudioLink, onTest: (test: AudioLink | undefined) => void}} props */
function TestCall({ test, onTest }) {
  const action = useAction();
  useEffect(() => {
    const timer = test && setTimeout(() => test.close(), TEST_MS);
    return () => {
      clearTimeout(timer);
      test?.close();
    };
  }, [test]);
  async function start() {
    const next = new AudioLink();
    onTest(next);
    const exchange = async (/** @type {string} */ offerSdp) =>
      (await connection.call("CallService/StartTestCall", { offerSdp }, { patienceMs: 5_000 })).answerSdp;
    await next.connect(await audioOptions(), exchange).catch((error) => Promise.reject(worded(error)));
  }
  const [state, isRunning] = [test?.state.value, !!test && !test.isOver()];
  const status = state === "connected" ? t("testText") : isRunning && t("connecting");
  return html`<div class="row">
      <button type="button" class="btn" onClick=${() => (isRunning ? onTest(undefined) : action.run(start))}>
        ${icon(isRunning ? "phone-off" : "phone-call")}${t(isRunning ? "endTest" : "test")}
      </button>
      <p class="grow wrap soft sm" role="status">${state === "failed" && !action.error && !action.busy ? t("problem-AUDIO_FAILED") : status}</p>
    </div>
    <${ErrorBanner} error=${action.error} />`;
}

/** @param {{onClose: () => void}} props */
export function SettingsDialog({ onClose }) {
  const stored = softphone.value?.phone ?? "";
  const [where, setWhere] = useState(/** @type {string} */ (stored ? "phone" : "browser"));
  const [number, setNumber] = useState(stored);
  const [test, setTest] = useState(/** @type {AudioLink | undefined} */ (undefined));
  async function save() {
    const phone = where === "phone" ? dialable(number) : "";
    if (phone === stored) return;
    await connection.call("CallService/SetSoftphone", { requestId: newId(), phone });
    await refreshSoftphone();
  }
  const places = [
    ["browser", t("inBrowser")],
    ["phone", t("onPhone")],
  ];
  // A running call stays where it is.
  const mayMove = !!me().agent && !current.value;
  return html`<${Dialog} title=${t("settings")} fields=${numberLabels()} onSubmit=${mayMove ? save : undefined} onClose=${onClose}>
    ${mayMove && html`<${Select} label=${t("takeCalls")} value=${where} options=${places} onChange=${setWhere} />`}
    ${mayMove && where === "phone" && html`<${NumberField} value=${number} onChange=${setNumber} />`}
    ${
      (where === "browser" || link.value) &&
      html`<${Devices} active=${link.value ?? (test?.isOver() ? undefined : test)} />
        ${!current.value && html`<${TestCall} test=${test} onTest=${setTest} />`}`
    }
  <//>`;
}
