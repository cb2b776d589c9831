// Replaces storage that the browser denies to the frame with the page's own, through the loader.

import { listenToHost, readHostStorage, tellHost } from "../host.js";

/** Installs a copy of the page's storage, which passes each change on. @param {import("../../lib/storage.js").Area} area */
async function replace(area) {
  const entries = await readHostStorage(area);
  // As in real storage, only the items are own properties.
  const items = Object.create({
    getItem: (/** @type {string} */ key) => items[key] ?? null,
    /** @param {string} key @param {string} value */
    setItem(key, value) {
      items[key] = value;
      tellHost({ type: "write", area, key, value });
    },
    /** @param {string} key */
    removeItem(key) {
      delete items[key];
      tellHost({ type: "write", area, key, value: null });
    },
  });
  Object.defineProperty(window, area, { value: Object.assign(items, entries) });
  return items;
}

export async function borrowPageStorage() {
  const [shared] = await Promise.all([replace("localStorage"), replace("sessionStorage")]);
  listenToHost("changed", ({ key, value }) => {
    if (value === null) delete shared[key];
    else shared[key] = value;
    dispatchEvent(new StorageEvent("storage", { key }));
  });
}
