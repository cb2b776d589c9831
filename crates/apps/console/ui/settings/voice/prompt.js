// The control for a prompt: a recording that is uploaded, or a text that the speech model reads out.

import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { errorText } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toast } from "../../components/toast.js";
import { ApiError } from "../../lib/api/connect.js";
import { loadPublicFile } from "../../lib/api/attachments.js";
import { connection } from "../../lib/api/connection.js";
import { useAction, useChange } from "../../lib/hooks.js";
import { html, useEffect, useId, useRef, useState } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";
import { NO_PROMPT } from "./model.js";
import { SAMPLE_RATE, encodeWav } from "./wav.js";

/** @typedef {{currentTarget: HTMLInputElement}} ControlEvent */
/**
 * @typedef {{label: string, hint?: string, error?: string, isRequired?: boolean, canSpeak: boolean, value: voice.Prompt,
 *   onChange: (value: voice.Prompt) => void}} PromptProps
 */

/** The API's limit, which is 62 seconds. */
const WAV_BYTES_MAX = LIMITS["voice.UPLOAD_BYTES_MAX"];
/** A minute of uncompressed studio audio fits. Decoding a larger file could exhaust the tab's memory. */
const FILE_BYTES_MAX = 40_000_000;
const SLOW_CALL = { timeoutMs: 30_000, patienceMs: 5_000 };

/** Stores any audio that the browser can decode. @param {File} file @returns {Promise<voice.Prompt>} */
async function upload(file) {
  if (file.size > FILE_BYTES_MAX) throw new ApiError({ message: t("audioTooLong") });
  // Decoding resamples to the context's rate.
  const context = new OfflineAudioContext(1, 1, SAMPLE_RATE);
  const audio = await file
    .arrayBuffer()
    .then((data) => context.decodeAudioData(data))
    .catch(() => Promise.reject(new ApiError({ message: t("audioInvalid") })));
  const bytes = encodeWav(Array.from({ length: audio.numberOfChannels }, (_, at) => audio.getChannelData(at)));
  if (bytes.length > WAV_BYTES_MAX) throw new ApiError({ message: t("audioTooLong") });
  const wav = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  const { audioId } = await connection.call("VoiceSettingsService/UploadPrompt", { wav }, SLOW_CALL);
  return { audioId, text: file.name };
}

/** @param {string} text @returns {Promise<voice.Prompt>} */
async function synthesize(text) {
  const { audioId } = await connection.call("VoiceSettingsService/SynthesizePrompt", { text }, SLOW_CALL);
  return { audioId, text };
}

/** @param {{audioId: string}} props */
function PlayButton({ audioId }) {
  const [isPlaying, setPlaying] = useState(false);
  useEffect(() => {
    if (!isPlaying) return undefined;
    const audio = new Audio();
    const stop = new AbortController();
    audio.onended = () => setPlaying(false);
    loadPublicFile(`/voice/prompts/${encodeURIComponent(audioId)}.wav`, stop.signal)
      .then((src) => (src ? Object.assign(audio, { src }).play() : undefined))
      .catch(() => {
        if (stop.signal.aborted) return;
        setPlaying(false);
        toast(t("playFailed"), "bad");
      });
    return () => {
      audio.pause();
      stop.abort();
    };
  }, [isPlaying, audioId]);
  return html`<button type="button" class="btn small" onClick=${() => setPlaying(!isPlaying)}>
    ${icon(isPlaying ? "pause" : "play")}${t(isPlaying ? "stop" : "play")}
  </button>`;
}

/** @param {Pick<PromptProps, "value" | "canSpeak" | "onChange">} props */
function StoredPrompt({ value, canSpeak, onChange }) {
  return html`
    <span class="grow wrap" dir="auto">${plain(value.text || t("audioStored"))}</span>
    <${PlayButton} audioId=${value.audioId} />
    ${canSpeak && html`<button type="button" class="btn small" onClick=${() => onChange({ ...value, audioId: "" })}>${shared("edit")}</button>`}
    <button type="button" class="btn small" onClick=${() => onChange(NO_PROMPT)}>${common("remove")}</button>`;
}

/** The form cannot be saved while a prompt has a text but no audio, or while its audio is on its way. @param {PromptProps} props */
export function PromptControl({ label, hint, error, isRequired, canSpeak, value, onChange }) {
  const id = useId();
  const action = useAction();
  // The rest of the form can change while audio is being stored.
  const latest = useRef(/** @type {PromptProps["onChange"] | undefined} */ (undefined));
  latest.current = onChange;
  useEffect(() => () => (latest.current = undefined), []);
  /** @param {() => Promise<voice.Prompt>} create */
  const store = (create) => action.run(() => create().then((prompt) => latest.current?.(prompt)));
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  useChange(value.audioId, () => {
    // The button that made the change is gone.
    const first = root.current?.querySelector("input, button");
    if (document.activeElement === document.body && first instanceof HTMLElement) first.focus();
  });
  const text = value.text.trim();
  const speak = () => text && store(() => synthesize(text));
  /** @param {ControlEvent} event */
  function choose({ currentTarget: input }) {
    const file = input.files?.[0];
    input.value = "";
    if (file) void store(() => upload(file));
  }
  /** @param {KeyboardEvent} event */
  function speakOnEnter(event) {
    if (event.key !== "Enter" || event.isComposing) return;
    event.preventDefault();
    void speak();
  }
  const isIncomplete = !value.audioId && (isRequired || (canSpeak && text !== ""));
  const validity = action.busy ? t("audioPending") : isIncomplete ? t(canSpeak ? "needsAudio" : "needsUpload") : "";
  const problem = action.error ? errorText(action.error) : error;
  const typed = html`
    <span class="input grow"><input aria-label=${t("spokenText")} placeholder=${t("spokenText")} dir="auto" autocomplete="off" value=${value.text}
      readonly=${action.busy} onKeyDown=${speakOnEnter}
      onInput=${(/** @type {ControlEvent} */ event) => onChange({ audioId: "", text: event.currentTarget.value })} /></span>
    <button type="button" class="btn small" aria-disabled=${!text} onClick=${speak}>${icon("volume-2")}${t("speak")}</button>`;
  return html`<fieldset ref=${root} class="voice-prompt" aria-describedby=${problem || hint ? id : undefined}>
    <legend>${label}</legend>
    <div class="row">
      ${value.audioId ? html`<${StoredPrompt} value=${value} canSpeak=${canSpeak} onChange=${onChange} />` : canSpeak && typed}
      <label class="btn small upload" aria-busy=${action.busy}>
        ${icon("upload")}${t("upload")}
        <input ref=${(/** @type {HTMLInputElement | null} */ input) => input?.setCustomValidity(validity)} class="sr" type="file"
          accept="audio/*" onChange=${choose} />
      </label>
    </div>
    ${problem ? html`<small id=${id} class="toned bad sm" role="alert">${problem}</small>` : hint && html`<small id=${id} class="muted sm">${hint}</small>`}
  </fieldset>`;
}
