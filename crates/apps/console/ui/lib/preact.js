// Preact, its hooks and signals, and the `html` template tag, in one import.

import htm from "../vendor/htm.js";
import { h } from "../vendor/preact.js";

export { Fragment, createContext, h, render } from "../vendor/preact.js";
export { useContext, useEffect, useId, useLayoutEffect, useMemo, useRef, useState } from "../vendor/hooks.js";
export { batch, computed, effect, signal, untracked, useSignal } from "../vendor/signals.js";

/** @typedef {import("../vendor/preact.js").ComponentChildren} Children */
/** @template T @typedef {import("../vendor/signals.js").Signal<T>} Signal */

/** Builds elements from a template. Values become text or properties, and are never parsed as HTML. */
export const html = htm.bind(h);
