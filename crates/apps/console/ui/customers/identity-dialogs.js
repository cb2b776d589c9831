// The dialogs that add, verify and remove an identity.

import { hasRole } from "../app/session.js";
import { Dialog } from "../components/dialog.js";
import { Checkbox, Field } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { ErrorBanner } from "../components/states.js";
import { toast } from "../components/toast.js";
import { accounts, refreshAccounts } from "../inbox/channels/channels.js";
import { typedCustomer } from "../lib/text/addresses.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { accountName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { addressText, profilePath } from "./summary.js";

/** @typedef {{customer: customers.Customer, onChange: () => void, onClose: () => void}} Props */
/** @typedef {Props & {identity: customers.Identity}} IdentityProps */

/** The fields that `readIdentity` reads. */
export function IdentityFields() {
  const { error } = useQuery(refreshAccounts, []);
  return html`<${ErrorBanner} error=${accounts.value.length === 0 ? error : undefined} />
    <${Field} as="select" label=${t("channel")} name="account" required>
      ${accounts.value.map(({ account }) => html`<option key=${account} value=${account}>${accountName(account)}</option>`)}
    <//>
    <${Field} label=${t("address")} hint=${t("addressHint")} name="address" required pattern=".*\\S.*" autocomplete="off"
      spellcheck=${false} />
    ${hasRole("ROLE_ADMIN") && html`<${Checkbox} label=${t("vouch")} name="verified" />`}`;
}

/** @param {Record<string, string>} form @returns {customers.Identity} */
export function readIdentity({ account = "", address = "", verified }) {
  return { account, address: typedCustomer(address), verified: !!verified };
}

/** Explains a refusal because another profile has the identity. `link` leads to that profile. @param {() => void} onLeave */
export function useOwner(onLeave) {
  const [ownerId, setOwnerId] = useState("");
  return {
    link: ownerId && html`<p><a class="link" href=${profilePath(ownerId)} onClick=${onLeave}>${t("openOwner")}</a></p>`,
    /** @param {unknown} error @returns {never} */
    explain(error) {
      const isTaken = error instanceof ApiError && error.reason === "ALREADY_EXISTS";
      setOwnerId(isTaken ? (error.metadata.id ?? "") : "");
      throw isTaken ? new ApiError({ message: t("identityTaken") }) : error;
    },
  };
}

/** @param {Props} props */
export function AddDialog({ customer: { customerId }, onChange, onClose }) {
  const owner = useOwner(onClose);
  /** @param {Record<string, string>} form */
  const submit = (form) =>
    connection
      .call("CustomerService/AddIdentity", { requestId: newId(), customerId, identity: readIdentity(form) })
      .then(onChange, owner.explain);
  return html`<${Dialog} title=${t("addIdentity")} description=${t("addIdentityText")} submitLabel=${t("add")} onSubmit=${submit}
    onClose=${onClose}><${IdentityFields} />${owner.link}<//>`;
}

/** @param {IdentityProps} props */
export function RemoveDialog({ customer: { customerId }, identity: { account, address }, onChange, onClose }) {
  const submit = () =>
    connection
      .call("CustomerService/RemoveIdentity", { requestId: newId(), customerId, identity: { account, address } })
      .then(onChange);
  return html`<${Dialog} danger title=${t("removeQuestion", { name: addressText({ address }) })} description=${t("removeText")}
    submitLabel=${t("remove")} onSubmit=${submit} onClose=${onClose} />`;
}

/** @param {IdentityProps} props */
export function VouchDialog({ customer: { customerId }, identity, onChange, onClose }) {
  const submit = () =>
    connection
      .call("CustomerService/AddIdentity", {
        requestId: newId(),
        customerId,
        identity: { ...identity, verified: true },
      })
      .then(onChange);
  return html`<${Dialog} title=${t("verifyTitle", { name: addressText(identity) })} description=${t("vouchText")}
    submitLabel=${t("markVerified")} onSubmit=${submit} onClose=${onClose} />`;
}

/** Translates the refusals that an agent can expect. @param {ApiError} error */
function explainCode(error) {
  if (error.metadata.field === "code") throw new ApiError({ message: t("wrongCode") });
  if (error.reason !== "NOT_ALLOWED" || !error.message.includes("not written")) throw error;
  throw new ApiError({ message: t(error.message.includes("address") ? "addressNotWritten" : "codeNotWritten") });
}

/**
 * The field for the code is always there, because the agent closes the dialog to read the customer's answer.
 * @param {IdentityProps & {witnesses: api.ConversationSummary[]}} props `witnesses` are the conversations in which the code can be given.
 */
export function VerifyDialog({
  customer: { customerId },
  identity: { account, address },
  witnesses,
  onChange,
  onClose,
}) {
  const [sending, [isSent, setSent]] = [useAction(), useState(false)];
  const [title, target] = [t("verifyTitle", { name: address }), { customerId, identity: { account, address } }];
  if (witnesses.length === 0)
    return html`<${Dialog} title=${title} description=${t("noWitness")} onClose=${onClose} />`;
  const send = () =>
    connection.call("CustomerService/SendVerificationCode", { requestId: newId(), ...target }, { timeoutMs: 20_000 });
  /** @param {Record<string, string>} form */
  async function submit({ code, conversationId = witnesses[0]?.conversationId }) {
    const request = { requestId: newId(), ...target, code, conversationId };
    await connection.call("CustomerService/ConfirmVerificationCode", request).catch(explainCode);
    toast(t("verifiedDone", { name: address }));
    onChange();
  }
  return html`<${Dialog} title=${title} description=${t("verifyText")} submitLabel=${t("verify")} onSubmit=${submit} onClose=${onClose}>
    <div class="row">
      <button type="button" class="btn" aria-busy=${sending.busy} onClick=${async () => setSent(await sending.run(send))}>
        ${icon("send-horizontal")}${t(isSent ? "sendAgain" : "sendCode")}
      </button>
      <p class="toned ok sm" role="status">${isSent && t("codeSent")}</p>
    </div>
    <${ErrorBanner} error=${sending.error} />
    <${Field} label=${t("code")} name="code" required inputmode="numeric" pattern="\\s*\\d{6}\\s*" hint=${t("codeHint")} autocomplete="off" />
    ${
      witnesses.length > 1 &&
      html`<${Field} as="select" label=${t("givenIn")} name="conversationId">
        ${witnesses.map(({ conversationId: id, account, openedWallMs }) => html`<option key=${id} value=${id}>${accountName(account)} · ${dateTime(openedWallMs)}</option>`)}
      <//>`
    }
  <//>`;
}
