// A person with a headset. Each has a Chromium of their own, because its fake microphone plays one file.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";

import { chromium } from "@playwright/test";

import shared from "../../playwright.config.js";
import { RATE, WINDOW_MS, describe, toneFile } from "./tones.js";

/** Runs in each frame. It finds the page's speakers, and turns off the filters that would remove a steady tone. */
function prepareAudio() {
  if (!navigator.mediaDevices) return;
  const getUserMedia = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
  const unfiltered = { echoCancellation: false, noiseSuppression: false, autoGainControl: false };
  navigator.mediaDevices.getUserMedia = ({ audio }) => getUserMedia({ audio: { ...audio, ...unfiltered } });

  window.speakers = new Set();
  const property = Object.getOwnPropertyDescriptor(HTMLMediaElement.prototype, "srcObject");
  Object.defineProperty(HTMLMediaElement.prototype, "srcObject", {
    ...property,
    set(stream) {
      window.speakers.add(this);
      property.set.call(this, stream);
    },
  });
}

/** Runs in a frame, and returns the next samples that its speakers play. */
async function listen({ sampleRate, windowMs }) {
  const playing = [...(window.speakers ?? [])].filter(
    (speaker) => speaker.srcObject?.active && !speaker.paused && !speaker.muted,
  );
  if (playing.length === 0) return [];
  const context = new AudioContext({ sampleRate });
  const analyser = new AnalyserNode(context, { fftSize: 4_096 });
  for (const { srcObject } of playing) context.createMediaStreamSource(srcObject).connect(analyser);
  const end = new ConstantSourceNode(context, { offset: 0 });
  end.connect(context.destination);
  end.start();
  end.stop(windowMs / 1_000);
  await new Promise((resolve) => end.addEventListener("ended", resolve));
  const samples = new Float32Array(analyser.fftSize);
  analyser.getFloatTimeDomainData(samples);
  await context.close();
  return [...samples];
}

/** Starts a browser whose microphone plays one of `TONES`. `kill` ends it without a word to any server. */
export async function startHeadset(directory, tone) {
  const microphone = join(directory, `${tone}.wav`);
  await writeFile(microphone, toneFile(tone, 10, 48_000));
  const { launchOptions, viewport, locale, timezoneId, actionTimeout } = shared.use;
  const args = [
    ...launchOptions.args,
    "--use-fake-device-for-media-stream",
    "--use-fake-ui-for-media-stream",
    `--use-file-for-fake-audio-capture=${microphone}`,
    "--allow-loopback-in-peer-connection",
  ];
  const server = await chromium.launchServer({ ...launchOptions, args });
  const browser = await chromium.connect(server.wsEndpoint());
  const context = await browser.newContext({ viewport, locale, timezoneId });
  context.setDefaultTimeout(actionTimeout);
  await context.addInitScript(prepareAudio);
  const page = await context.newPage();
  return {
    page,
    tone,
    kill: () => server.kill(),
    /** Listens for a moment, and describes the sound. */
    async hears() {
      const options = { sampleRate: RATE, windowMs: WINDOW_MS };
      // A frame that the page removes in the meantime plays nothing.
      const listenTo = (frame) =>
        frame.evaluate(listen, options).catch((error) => (frame.isDetached() ? [] : Promise.reject(error)));
      const frames = await Promise.all(page.frames().map(listenTo));
      return describe(frames.flat());
    },
  };
}
