// The widget's side of the exchange with `loader.js`.
//
// The page's `frame-ancestors` policy guarantees that the parent window has an allowed origin. Without a loader, as in
// an app's web view, the window is its own parent, and the app can post the same messages to it.

import { effect, signal } from "../lib/preact.js";
import { load, save, saveListeners, storedKeys } from "../lib/storage.js";
import { forgetBefore, revokeCopied, revokeNow } from "./logout.js";

/**
 * @typedef {Partial<Record<"language" | "theme" | "name" | "email" | "identity" | "pageUrl" | "position" | "offset" |
 *   "launcher" | "sound", string>> & {fullScreen?: boolean, logoutMs?: number}} Options
 */

/** @typedef {import("../lib/storage.js").Area} Area */

const query = new URLSearchParams(location.search);
/** The help center names the account in its page. */
export const account = document.getElementById("customer")?.dataset.account ?? query.get("account") ?? "";
/** True inside the loader's frame. Otherwise the panel fills the window, and there is no launcher. */
export const isEmbedded = parent !== window && query.has("origin");
const hostOrigin = (isEmbedded && query.get("origin")) || location.origin;
const PREFIX = `widget.${account}.`;
const OPEN_KEY = `${PREFIX}open`;
const COPY_KEY = `antiphon.widget.@${account}`;
const LOGOUT_KEY = "widget.logout";

/** The script tag's data attributes, and what the loader knows about its page. */
export const options = signal(
  /** @type {Options} */ ({ language: query.get("language") ?? "", theme: query.get("theme") ?? "" }),
);
export const isOpen = signal(!isEmbedded);
/** True after the panel was first opened or closed on purpose. Until then, the widget leaves the focus alone. */
export let wasToggled = false;
/** True if the page, and not the visitor, did so last. */
export let wasToggledByPage = false;

/** @param {object} message */
export const tellHost = (message) => void (isEmbedded && parent.postMessage(message, hostOrigin));

/** @param {string} type @param {(message: any) => void} listener */
export function listenToHost(type, listener) {
  addEventListener("message", ({ origin, source, data }) => {
    if (origin === hostOrigin && source === parent && data?.type === type) listener(data);
  });
}

/** Returns the widget's entries in the host page's storage. @param {Area} area @returns {Promise<Record<string, string>>} */
export function readHostStorage(area) {
  return new Promise((resolve) => {
    listenToHost("stored", (message) => message.area === area && resolve(Object.fromEntries(message.entries)));
    tellHost({ type: "read", area });
  });
}

/** @param {boolean} open */
export function toggle(open, byPage = false) {
  if (!isEmbedded) return;
  wasToggled = true;
  wasToggledByPage = byPage;
  isOpen.value = open;
  save(OPEN_KEY, open || undefined, "sessionStorage");
}

/** Resolves when the options are known, and the storage is usable and has nothing from before a logout. */
export async function connectToHost() {
  try {
    void localStorage.length;
  } catch {
    if (isEmbedded) await (await import("./extras/page-storage.js")).borrowPageStorage();
  }
  if (isEmbedded) awaitLogout();
  await receiveOptions();
  const { logoutMs = 0, fullScreen } = options.peek();
  forgetBefore(LOGOUT_KEY, logoutMs);
  if (isEmbedded) await Promise.all([keepCopy("localStorage", logoutMs), keepCopy("sessionStorage", logoutMs)]);
  // The panel stays open from page to page, unless it would cover the new page.
  if (isEmbedded && !wasToggled) isOpen.value = !fullScreen && load(OPEN_KEY, false, "sessionStorage");
}

/** Tells the cluster of a logout while this frame still exists. */
function awaitLogout() {
  let isSent = false;
  listenToHost("logout", () => {
    isSent = true;
    revokeNow();
    tellHost({ type: "loggedOut" });
  });
  // Unlike a message, the width that the loader sets at a logout is known at once.
  addEventListener("pagehide", () => !isSent && innerWidth === 1 && revokeNow());
}

/** The help center has the frame's origin, and stores a signed-in customer's JWT under the same prefix. @param {string} key */
const isCopied = (key) => ["open", "anonymous.", "customer.", "device."].some((part) => key.startsWith(PREFIX + part));

/**
 * Keeps a copy of the frame's storage in the host page's, and takes over the copy that another site's frame has left.
 * Each site has its own origin, so their frames share no other storage.
 * @param {Area} area @param {number} logoutMs
 */
async function keepCopy(area, logoutMs) {
  const found = (await readHostStorage(area))[COPY_KEY];
  let hasCopy = !!found;
  function write() {
    const keys = storedKeys(PREFIX, area).filter(isCopied);
    const entries = Object.fromEntries(keys.map((key) => [key, load(key, null, area)]));
    const value = JSON.stringify({ origin: location.origin, logoutMs, entries });
    hasCopy ||= keys.length > 0;
    if (hasCopy) tellHost({ type: "write", area, key: COPY_KEY, value });
  }
  const onSave = (/** @type {Area} */ saved) => saved === area && write();
  /** @param {string | null} [text] */
  function adopt(text) {
    const copy = JSON.parse(text ?? "null");
    if (!copy || copy.origin === location.origin) return;
    if (copy.logoutMs < logoutMs) return revokeCopied(copy.entries);
    // Two tabs would otherwise answer each other forever.
    saveListeners.delete(onSave);
    // What is missing from a tab's copy has been sent. Local storage also has entries from the company's other hosts.
    const stale = area === "sessionStorage" ? storedKeys(PREFIX, area) : [];
    const keys = [...stale, ...Object.keys(copy.entries)].filter(isCopied);
    for (const key of keys) save(key, copy.entries[key], area);
    for (const key of keys) dispatchEvent(new StorageEvent("storage", { key: `antiphon.${key}` }));
    saveListeners.add(onSave);
  }
  try {
    adopt(found);
  } catch (error) {
    // The next write replaces a copy that the page has damaged.
    console.error(error);
  }
  write();
  saveListeners.add(onSave);
  if (area === "localStorage") listenToHost("changed", ({ key, value }) => key === COPY_KEY && adopt(value));
}

/** @returns {Promise<void>} */
function receiveOptions() {
  return new Promise((resolve) => {
    listenToHost("toggle", ({ open }) => toggle(open === true, true));
    listenToHost("configure", (data) => {
      options.value = { ...(!isEmbedded && options.peek()), ...data };
      resolve();
    });
    if (isEmbedded) tellHost({ type: "ready" });
    else resolve();
  });
}

/** Shows the frame, and keeps it as large as its content. @param {() => string} title @param {() => boolean} isLeft */
export function showFrame(title, isLeft) {
  effect(() => {
    const { fullScreen, launcher, offset } = options.value;
    const fillsWindow = isOpen.value && !!fullScreen;
    const isHidden = !isOpen.value && launcher === "hidden";
    const closedSize = isHidden ? "0" : "92px";
    const [width, height] = fillsWindow
      ? ["100%", "100%"]
      : isOpen.value
        ? ["416px", "760px"]
        : [closedSize, closedSize];
    const bottom = `${fillsWindow ? 0 : Number.parseInt(offset ?? "", 10) || 0}px`;
    const side = isLeft() ? { left: "0", right: "auto" } : { left: "auto", right: "0" };
    const style = { display: "block", width, height, maxHeight: `calc(100% - ${bottom})`, bottom, ...side };
    document.title = title();
    tellHost({ type: "layout", style, isOpen: isOpen.value, fillsWindow, isHidden, title: title() });
  });
}
