// Short tones, which need no audio file.

import { sleep } from "./api/connection.js";

const NOTE_SECONDS = 0.14;
/** A browser that blocks the audio output never answers the request to start it. */
const START_WAIT_MS = 500;

/** @type {AudioContext | undefined} */
let audio;

/** Starts the audio output, and resolves to false if the browser does not allow that yet. */
export async function startAudio() {
  audio ??= new AudioContext();
  await Promise.race([audio.resume(), sleep(START_WAIT_MS)]);
  return audio.state === "running";
}

/** Plays notes one after another. Call `startAudio` first. @param {number[]} frequenciesHz */
export function playNotes(frequenciesHz) {
  const context = audio;
  if (!context) return;
  frequenciesHz.forEach((frequency, at) => {
    const tone = new OscillatorNode(context, { frequency });
    const volume = new GainNode(context);
    const start = context.currentTime + at * NOTE_SECONDS;
    volume.gain.setValueAtTime(0.12, start).exponentialRampToValueAtTime(0.001, start + 3 * NOTE_SECONDS);
    tone.connect(volume).connect(context.destination);
    tone.start(start);
    tone.stop(start + 3 * NOTE_SECONDS);
  });
}
