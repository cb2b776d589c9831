// The ways from the demo page to the widget, the console and the status page.

import { connection } from "../lib/api/connection.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {import("../lib/preact.js").Children} Children */

export function openChat() {
  /** @type {{Antiphon?: {open(): void}}} */ (window).Antiphon?.open();
}

/** Opens a page in a new tab, at a site that answers. @param {{path: string, class?: string, children: Children}} props */
export function PageLink({ path, class: classes = "btn", children }) {
  return html`<a class=${classes} href=${connection.url.value + path} target="_blank" rel="noopener">
    ${children}<span class="sr"> ${t("newTab")}</span>
  </a>`;
}

/** @param {{user: string, next: string, class?: string, children: Children}} props */
export function SignInLink({ user, next, ...link }) {
  return html`<${PageLink} path="/sign-in?demo=${user}&next=${next}" ...${link} />`;
}
