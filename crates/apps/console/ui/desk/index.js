import { html } from "../lib/preact.js";

export function Screen() {
  return html`<main class="page" />`;
}

/** @param {string} _conversationId @param {string} _reason */
export async function takeOver(_conversationId, _reason) {}
