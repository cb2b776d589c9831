// The empty pages into which the inbox puts a mail. They must have the console's origin, so no other site can serve them.

export const SANDBOX = "allow-same-origin allow-popups allow-popups-to-escape-sandbox";

const version = new URL(import.meta.url).pathname.split("/")[2];

/** @param {boolean} showsRemoteImages */
export const mailFrameUrl = (showsRemoteImages) => `/mail-frame${showsRemoteImages ? "/remote-images" : ""}?${version}`;

/** Puts both pages into the browser's cache, which has separate entries for frames. The site may fail later. */
export function preloadMailFrames() {
  for (const src of [false, true].map(mailFrameUrl)) {
    const frame = Object.assign(document.createElement("iframe"), { hidden: true, sandbox: SANDBOX, src });
    frame.onload = () => frame.remove();
    document.head.append(frame);
  }
}
