// Values that survive a reload. Storage can be full or forbidden, in which case they last only as long as the page.

import { effect, signal } from "./preact.js";

/** @typedef {"localStorage" | "sessionStorage"} Area */

/** What to call after each `save`. @type {Set<(area: Area) => void>} */
export const saveListeners = new Set();

/** @template T @param {string} key @param {T} fallback @param {Area} [area] @returns {T} */
export function load(key, fallback, area = "localStorage") {
  try {
    return JSON.parse(window[area].getItem(`antiphon.${key}`) ?? "null") ?? fallback;
  } catch {
    return fallback;
  }
}

/** Stores a value as JSON, or removes the key if the value is undefined. @param {string} key @param {unknown} value @param {Area} [area] */
export function save(key, value, area = "localStorage") {
  try {
    if (value === undefined) window[area].removeItem(`antiphon.${key}`);
    else window[area].setItem(`antiphon.${key}`, JSON.stringify(value));
  } catch {
    // The page keeps working with the value in memory.
  }
  for (const listener of saveListeners) listener(area);
}

/** Returns a signal that is stored, and that the browser's other tabs share. @template T @param {string} key @param {T} fallback */
export function storedSignal(key, fallback) {
  let stored = load(key, fallback);
  const value = signal(stored);
  effect(() => {
    if (value.value === stored) return;
    stored = value.value;
    save(key, stored);
  });
  addEventListener("storage", (event) => {
    if (event.key === `antiphon.${key}`) value.value = stored = load(key, fallback);
  });
  return value;
}

/** Returns the keys that start with `prefix`. @param {string} prefix @param {Area} [area] */
export function storedKeys(prefix, area = "localStorage") {
  try {
    return Object.keys(window[area])
      .filter((key) => key.startsWith(`antiphon.${prefix}`))
      .map((key) => key.slice("antiphon.".length));
  } catch {
    return [];
  }
}
