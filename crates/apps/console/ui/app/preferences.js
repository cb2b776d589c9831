// The preferences of this browser's user.

import { LANGUAGES, language, matchLanguage } from "../lib/i18n.js";
import { effect } from "../lib/preact.js";
import { storedSignal } from "../lib/storage.js";

export const preferences = {
  /** A key of `LANGUAGES`, or empty for the browser's language. */
  language: storedSignal("language", ""),
  /** `light`, `dark`, or empty for the system's theme. */
  theme: storedSignal("theme", ""),
  /** Whether an offer or a customer's message plays a sound. */
  sound: storedSignal("sound", true),
  /** Whether single keys are shortcuts outside text fields. WCAG 2.1.4 requires a way to turn them off. */
  shortcuts: storedSignal("shortcuts", true),
};

effect(() => {
  const chosen = preferences.language.value;
  document.documentElement.lang = language.value = matchLanguage(chosen in LANGUAGES ? [chosen] : navigator.languages);
});
effect(() => {
  document.documentElement.dataset.theme = preferences.theme.value;
});
