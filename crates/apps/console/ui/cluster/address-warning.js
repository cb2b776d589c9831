// The warning that links name an address which their readers cannot open, and the dialog that changes that address.

import { hasRole } from "../app/session.js";
import { icon } from "../components/icon.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, signal } from "../lib/preact.js";
import { ChangeDialog } from "./addresses.js";
import { t } from "./messages.js";
import { reachOf } from "./reach.js";

const ANSWER_MS = 8_000;

const change = signal(/** @type {import("./addresses.js").Change | undefined} */ (undefined));

export const publicUrl = () => connection.info.value?.publicUrl ?? "";

export function changePublicAddress() {
  const url = reachOf(publicUrl()) === "computer" ? "" : publicUrl();
  change.value = { requestId: newId(), kind: "public", url };
}

/** The shell renders this, because the warning can be inside another dialog's form. */
export function PublicAddressDialog() {
  const close = () => (change.value = undefined);
  return change.value
    ? html`<${ChangeDialog} change=${change.value} onDone=${() => connection.probe()} onClose=${close} />`
    : null;
}

/** Returns true if this browser gets no response from an origin. @param {string} url @param {AbortSignal} signal */
async function isSilent(url, signal) {
  // A secure page may not ask an insecure origin.
  const mayAsk = url.startsWith("https:") || location.protocol === "http:";
  if (url === location.origin || !mayAsk) return false;
  const patience = AbortSignal.any([signal, AbortSignal.timeout(ANSWER_MS)]);
  return fetch(`${url}/widget.js`, { mode: "no-cors", cache: "no-store", signal: patience }).then(
    () => false,
    () => true,
  );
}

/**
 * Belongs wherever a link leaves the product. It shows nothing while the public address works for everyone.
 * @param {{isSent?: boolean}} props `antiphon dev` is meant for one computer, so it warns only if a link `isSent` to others.
 */
export function AddressWarning({ isSent }) {
  const url = publicUrl();
  const reach = reachOf(url);
  const silence = useQuery(async (signal) => reach === "internet" && isSilent(url, signal), [url]);
  const isExpected = reach === "computer" && connection.info.value?.dev && !isSent;
  if (!url || isExpected || (reach === "internet" && !silence.data)) return null;
  const isAdmin = hasRole("ROLE_ADMIN");
  return html`<div class="banner warn with-remedy">${icon("triangle-alert")}
    <p class="grow wrap">${t(`unreachable-${reach}`, { url })}${!isAdmin && ` ${t("askForAddress")}`}</p>
    ${isAdmin && html`<button type="button" class="btn small" onClick=${changePublicAddress}>${t("setPublicAddress")}</button>`}
  </div>`;
}
