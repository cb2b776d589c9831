import { html } from "../lib/preact.js";

export function Screen() {
  return html`<main class="page" />`;
}
