// Starts a conversation with a customer who has not written, and opens it in the inbox.

import { navigate } from "../../app/router.js";
import { hasRole, me } from "../../app/session.js";
import { Dialog } from "../../components/dialog.js";
import { Field } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { Empty, whenLoaded } from "../../components/states.js";
import { toast } from "../../components/toast.js";
import { lowerAddress, typedCustomer } from "../../lib/text/addresses.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { accountName } from "../../lib/names.js";
import { html, useRef } from "../../lib/preact.js";
import { accept } from "../agent/actions.js";
import { t } from "./channel-messages.js";
import { isMailbox, isOut, refreshAccounts } from "./channels.js";
import { itemPath, NEW_MAIL, minePath } from "../paths.js";
import { hasDraft, setEnvelope } from "../thread/saved.js";
import { requireSession } from "../agent/session.js";
import { agent, findWork, offers, until } from "../agent/store.js";

/** How long the dialog waits for the offer, which does not come while the agent has no capacity. */
const OFFER_WAIT_MS = 4_000;

/** @typedef {{account: string, address: string, displayName: string}} Recipient */

/** @param {Recipient} recipient @param {string} requestId */
async function start(recipient, requestId) {
  if (isMailbox(recipient.account)) {
    // A mail needs a subject, and no conversation. An unsent one keeps its own recipients.
    const envelope = { account: recipient.account, to: [lowerAddress(recipient.address)], isChosen: true };
    if (hasDraft(NEW_MAIL, "reply")) toast(t("finishNewMailFirst"), "accent");
    else setEnvelope(NEW_MAIL, envelope);
    return navigate(minePath(NEW_MAIL));
  }
  await requireSession();
  const { conversationId: id, existing } = await connection.call("DeliveryService/StartConversation", {
    requestId,
    ...recipient,
  });
  const findOffer = () => offers.value.find(({ conversation }) => conversation?.conversationId === id);
  const offer = existing || !agent.value?.status?.ready ? findOffer() : await until(findOffer, OFFER_WAIT_MS);
  if (offer) return accept(offer);
  if (findWork(id)) return navigate(minePath(id));
  if (!existing) return toast(t("outboundWaits"), "accent");
  if (!hasRole("ROLE_SUPERVISOR")) throw new ApiError({ message: t("alreadyOpen") });
  toast(t("alreadyOpen"), "accent");
  navigate(itemPath(id));
}

/** @param {channels.Channel} choice @param {string | undefined} preferred */
function accountOption({ account, health }, preferred) {
  const label = [accountName(account), isOut(health) && t(health)].filter(Boolean).join(" · ");
  return html`<option key=${account} value=${account} defaultSelected=${account === preferred}>${label}</option>`;
}

/** The properties fill in the form. @param {Partial<Recipient> & {onClose: () => void}} props */
export function OutboundDialog({ account, address, displayName, onClose }) {
  const query = useQuery(async (signal) => (await refreshAccounts(signal)).filter(({ adapter }) => adapter), []);
  // Submitting the same values again repeats the request.
  const attempt = useRef({ values: "", requestId: "" }).current;
  /** @param {Record<string, string>} form */
  function submit(form) {
    const recipient = {
      account: form.account ?? "",
      // A known customer's ID is exact.
      address: address && form.address === address ? address : typedCustomer(form.address ?? ""),
      displayName: form.displayName?.trim() ?? "",
    };
    const values = JSON.stringify(recipient);
    if (values !== attempt.values) Object.assign(attempt, { values, requestId: newId() });
    return start(recipient, attempt.requestId);
  }
  /** @param {channels.Channel[]} choices */
  function fields(choices) {
    if (!me().agent) return html`<${Empty} icon="headset" tone="neutral" title=${t("outboundNeedsAgent")} />`;
    if (choices.length === 0)
      return html`<${Empty} icon="unplug" tone="neutral" title=${t("noChannels")} text=${t("noChannelsText")} />`;
    return html`<${Field} as="select" label=${t("channel")} name="account">${choices.map((choice) => accountOption(choice, account))}<//>
      <${Field} label=${t("address")} hint=${t("addressHint")} name="address" defaultValue=${address} required pattern=".*\\S.*"
        autocomplete="off" spellcheck=${false} />
      <${Field} label=${t("customerName")} name="displayName" defaultValue=${displayName} autocomplete="off" dir="auto" />
      ${!agent.value?.status?.ready && html`<div class="banner accent">${icon("info")}<p>${t("outboundNotReady")}</p></div>`}`;
  }
  return html`<${Dialog} title=${t("newConversation")} description=${t("newConversationText")} submitLabel=${t("start")}
    disabled=${!me().agent || !query.data?.length} onSubmit=${submit} onClose=${onClose}>${whenLoaded(query, fields)}<//>`;
}
