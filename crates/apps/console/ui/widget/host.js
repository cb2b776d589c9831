// The widget's side of the exchange with `loader.js`.
//
// The page's `frame-ancestors` policy guarantees that the parent window has an allowed origin. Without a loader, as in
// an app's web view, the window is its own parent, and the app can post the same messages to it.

import { batch, effect, signal } from "../lib/preact.js";
import { load, save } from "../lib/storage.js";

/** @typedef {{language?: string, theme?: string, name?: string, email?: string, identity?: string, pageUrl?: string, fullScreen?: boolean}} Options */

const query = new URLSearchParams(location.search);
export const account = query.get("account") ?? "";
/** True inside the loader's frame. Otherwise the panel fills the window, and there is no launcher. */
export const isEmbedded = parent !== window && query.has("origin");
const hostOrigin = (isEmbedded && query.get("origin")) || location.origin;
const OPEN_KEY = `widget.${account}.open`;

/** The script tag's data attributes, and what the loader knows about its page. */
export const options = signal(
  /** @type {Options} */ ({ language: query.get("language") ?? "", theme: query.get("theme") ?? "" }),
);
export const isOpen = signal(!isEmbedded);
/** True after the panel was first opened or closed on purpose. Until then, the widget leaves the focus alone. */
export let wasToggled = false;

/** @param {boolean} open */
export function toggle(open) {
  if (!isEmbedded) return;
  wasToggled = true;
  isOpen.value = open;
  save(OPEN_KEY, open || undefined, "sessionStorage");
}

/** Resolves when the options are known. @returns {Promise<void>} */
export function connectToHost() {
  return new Promise((resolve) => {
    let isFirst = isEmbedded;
    addEventListener("message", ({ origin, source, data }) => {
      if (origin !== hostOrigin || source !== parent) return;
      if (data?.type === "toggle") toggle(data.open === true);
      if (data?.type !== "configure") return;
      batch(() => {
        options.value = { ...(!isEmbedded && options.peek()), ...data };
        // The panel stays open from page to page, unless it would cover the new page.
        if (isFirst) isOpen.value = !data.fullScreen && load(OPEN_KEY, false, "sessionStorage");
      });
      isFirst = false;
      resolve();
    });
    if (isEmbedded) parent.postMessage({ type: "ready" }, hostOrigin);
    else resolve();
  });
}

/** Shows the frame, and keeps it as large as its content. @param {() => string} title */
export function showFrame(title) {
  effect(() => {
    const [width, height] = !isOpen.value
      ? ["92px", "92px"]
      : options.value.fullScreen
        ? ["100%", "100%"]
        : ["416px", "760px"];
    document.title = title();
    if (isEmbedded) parent.postMessage({ type: "resize", width, height, title: title() }, hostOrigin);
  });
}
