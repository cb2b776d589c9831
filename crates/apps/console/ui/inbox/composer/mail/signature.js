// Previews the signature that the cluster adds to a mail, and edits the user's own signature.

import { field } from "../../../components/forms/draft.js";
import { showForm } from "../../../components/forms/form-dialogs.js";
import { MessageText } from "../../../components/text/text.js";
import { connection, newId } from "../../../lib/api/connection.js";
import { useQuery } from "../../../lib/hooks.js";
import { html, useLayoutEffect, useRef } from "../../../lib/preact.js";
import { signatures } from "../../catalog.js";
import { t } from "../../messages.js";
import { sanitize } from "../editor/editor.js";

/** The `data:` URL of each logo that this page has loaded, by its ID. @type {Map<string, string>} */
const logos = new Map();

/** Browsers detect an image's real type. @param {string} base64 */
export const logoUrl = (base64) => base64 && `data:image/png;base64,${base64}`;

export async function refreshSignatures() {
  signatures.value = await connection.call("TicketService/GetSignature", {});
}

export function editSignature() {
  showForm({
    title: t("editSignature"),
    description: t("signatureText"),
    initial: { text: signatures.value?.text ?? "" },
    fields: [field("text", t("signature"), { kind: "textarea", attributes: { rows: 5, maxlength: 680 } })],
    async submit({ text = "" }) {
      await connection.call("TicketService/SetSignature", { requestId: newId(), text });
      await refreshSignatures();
    },
  });
}

/** @param {{signature: tickets.MailboxSignature}} props */
function OfMailbox({ signature: { account, filledHtml, logoId } }) {
  const text = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => text.current?.replaceChildren(sanitize(filledHtml)), [filledHtml]);
  const { data: loaded } = useQuery(
    async (signal) => {
      if (!logoId || logos.has(logoId)) return undefined;
      const { logo } = await connection.call("TicketService/GetSignature", { logoAccount: account }, { signal });
      logos.set(logoId, logoUrl(logo));
      return logos.get(logoId);
    },
    [logoId],
  );
  const logo = loaded ?? logos.get(logoId);
  // Following a link would leave the inbox.
  return html`<div class="signature formatted muted sm" onClick=${(/** @type {Event} */ event) => event.preventDefault()}>
    <div ref=${text} dir="auto" />${logo && html`<img src=${logo} alt=${t("logo")} />`}
  </div>`;
}

/** @param {{account: string}} props The mailbox that sends the mail. */
export function SignaturePreview({ account }) {
  const { text, mailboxes = [] } = signatures.value ?? {};
  const signature = mailboxes.find((mailbox) => mailbox.account === account);
  if (signature) return html`<${OfMailbox} signature=${signature} />`;
  return text ? html`<p class="signature muted sm"><${MessageText} text=${text} isVerbatim /></p>` : null;
}
