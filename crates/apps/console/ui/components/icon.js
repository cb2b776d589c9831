import { h, html } from "../lib/preact.js";
import { ICONS } from "../vendor/icons.js";

/** @typedef {keyof typeof ICONS} IconName */

/** Returns a decorative icon. To add one, see `tests/console/tools/icons.txt`. @param {IconName} name @param {"" | "s" | "xs"} [size] */
export function icon(name, size = "") {
  const shapes = /** @type {[string, object][]} */ (ICONS[name]).map(([tag, attributes]) => h(tag, attributes));
  return html`<svg class="icon ${size}" viewBox="0 0 24 24" aria-hidden="true">${shapes}</svg>`;
}
