// Shows the secret of a new second factor to an authenticator app.

import { Copyable } from "../components/forms/form-dialogs.js";
import { html } from "../lib/preact.js";
import { encode } from "../vendor/uqr.js";
import { t } from "./messages.js";

/** The width of the blank margin that scanners need, in modules (ISO/IEC 18004). */
const QUIET_ZONE = 4;

/** It is black on white in both themes, because some scanners cannot read the inverse. @param {{text: string}} props */
function QrCode({ text }) {
  const { size, data } = encode(text, { ecc: "M", border: QUIET_ZONE });
  const squares = data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : "")));
  return html`<svg class="qr-code" role="img" aria-label=${t("qrCode")} viewBox=${`0 0 ${size} ${size}`} shape-rendering="crispEdges">
    <rect width=${size} height=${size} fill="white" />
    <path d=${squares.join("")} fill="black" />
  </svg>`;
}

/** @param {{secret: string, uri: string}} props */
export function AuthenticatorSetup({ secret, uri }) {
  return html`<${QrCode} text=${uri} />
    <${Copyable} label=${t("totpSecret")} text=${secret} />
    <p><a class="link" href=${uri}>${t("openAuthenticator")}</a></p>`;
}
