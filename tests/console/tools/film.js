// Records two pages side by side as an animated GIF, from screenshots. It needs `ffmpeg`.

import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

/** The shortest time between two frames that are recorded in real time. */
const FRAME_MS = 200;
const FILTERS = [
  "[0]pad=iw+8:ih:0:0:0x14172b[left]",
  "[left][1]hstack,split[first][second]",
  "[first]palettegen=stats_mode=diff[palette]",
  "[second][palette]paletteuse=dither=none:diff_mode=rectangle",
];

/** The frames of two pages that have the same height. */
export class Film {
  #pages;
  #frames = [];

  constructor(left, right) {
    this.#pages = [left, right];
  }

  /** Adds a frame that is shown for `ms`. */
  async hold(ms) {
    this.#frames.push({ ms, images: await Promise.all(this.#pages.map((page) => page.screenshot())) });
  }

  /** Records in real time until `promise` settles. */
  async during(promise) {
    let isSettled = false;
    promise.catch(() => {}).finally(() => (isSettled = true));
    while (!isSettled) {
      const startMs = performance.now();
      await Promise.all([this.hold(0), sleep(FRAME_MS)]);
      this.#frames.at(-1).ms = performance.now() - startMs;
    }
    await promise;
  }

  async save(path) {
    const directory = await mkdtemp(join(tmpdir(), "antiphon-film-"));
    try {
      const inputs = [];
      for (const side of [0, 1]) {
        const lines = [];
        // ffmpeg ignores the last frame's duration, so that frame is repeated.
        for (const [at, { ms, images }] of [...this.#frames, this.#frames.at(-1)].entries()) {
          await writeFile(join(directory, `${side}-${at}.png`), images[side]);
          lines.push(`file ${side}-${at}.png`, `duration ${Math.round(ms)}ms`);
        }
        await writeFile(join(directory, `${side}.txt`), lines.join("\n"));
        inputs.push("-f", "concat", "-i", join(directory, `${side}.txt`));
      }
      await promisify(execFile)("ffmpeg", [
        "-v",
        "error",
        "-y",
        ...inputs,
        "-filter_complex",
        FILTERS.join(";"),
        "-vsync",
        "vfr",
        path,
      ]);
    } finally {
      await rm(directory, { recursive: true });
    }
  }
}
