// The preferences of this browser's user.

import { effect } from "../lib/preact.js";
import { storedSignal } from "../lib/storage.js";

export const preferences = {
  /** A key of `LANGUAGES`, or empty for the browser's language. */
  language: storedSignal("language", ""),
  /** `light`, `dark`, or empty for the system's theme. */
  theme: storedSignal("theme", ""),
  /** Whether an offer or a customer's message plays a sound. */
  sound: storedSignal("sound", true),
};

/** Returns the user's languages, the best first. */
export const preferredLanguages = () => [preferences.language.value, ...navigator.languages];

effect(() => {
  document.documentElement.dataset.theme = preferences.theme.value;
});
