// A profile's identities, with the actions that the user may take on each.

import { hasRole, me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { plain } from "../components/text/text.js";
import { Section } from "../inbox/conversation/section.js";
import { hasEnded } from "../inbox/conversation/summary.js";
import { accounts, channelTile } from "../inbox/channels/channels.js";
import { OutboundDialog } from "../inbox/channels/outbound.js";
import { stripBidiControls } from "../lib/i18n.js";
import { accountName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { AddDialog, RemoveDialog, VerifyDialog, VouchDialog } from "./identity-dialogs.js";
import { t } from "./messages.js";
import { addressText, hasAdapter, isIdentityOf } from "./summary.js";

/** @typedef {import("../lib/preact.js").Children} Children */

/**
 * Returns true if the user can confirm a code for `identity` in a conversation. An email's sender can be forged.
 * @param {customers.Identity} identity @param {api.ConversationSummary} conversation
 */
function canWitness(identity, conversation) {
  const isMail = accounts.value.some(
    ({ account, channel }) => account === conversation.account && channel.includes("mail"),
  );
  const mayRead = hasRole("ROLE_SUPERVISOR") || conversation.agent === me().agent;
  return mayRead && !isMail && !hasEnded(conversation) && !isIdentityOf(identity, conversation);
}

/** @param {{identity: customers.Identity, children?: Children}} props */
export function IdentityRow({ identity, children }) {
  return html`<li class="row">
    ${channelTile(identity.account)}
    <div class="grow">
      <p class="wrap medium" title=${stripBidiControls(identity.address)}>${plain(addressText(identity))}</p>
      <p class="row tight sm muted">
        <span class="row tight state ${identity.verified ? "toned ok" : ""}">
          ${identity.verified && icon("badge-check", "xs")}${t(identity.verified ? "verified" : "notVerified")}
        </span>
        <span class="clip">· ${plain(accountName(identity.account))}</span>
      </p>
    </div>
    ${children}
  </li>`;
}

/** @param {{customer: customers.Customer, conversations: api.ConversationSummary[], onChange: () => void}} props */
export function Identities({ customer, conversations, onChange }) {
  const [dialog, setDialog] = useState(
    /** @type {{View: Function, identity?: customers.Identity} | undefined} */ (undefined),
  );
  /** @param {customers.Identity} identity */
  function menu(identity) {
    const open = (/** @type {Function} */ View) => () => setDialog({ View, identity });
    const [isReachable, isOpen] = [
      hasAdapter(identity.account),
      conversations.some((conversation) => isIdentityOf(identity, conversation) && !hasEnded(conversation)),
    ];
    /** @type {import("../components/menu.js").MenuItems} */
    const items = [
      isReachable &&
        !isOpen &&
        !!me().agent && { label: t("startConversation"), icon: "send-horizontal", onSelect: open(StartDialog) },
      isReachable &&
        !identity.verified && { label: t("verifyByCode"), icon: "key-round", onSelect: open(VerifyDialog) },
      hasRole("ROLE_ADMIN") &&
        !identity.verified && { label: t("markVerified"), icon: "badge-check", onSelect: open(VouchDialog) },
      hasRole("ROLE_SUPERVISOR") &&
        customer.identities.length > 1 && { label: t("remove"), icon: "trash-2", onSelect: open(RemoveDialog) },
    ];
    return (
      items.some(Boolean) &&
      html`<${Menu} class="btn small square ghost" label=${t("actionsFor", { name: addressText(identity) })}
        items=${items}>${icon("ellipsis")}<//>`
    );
  }
  const add = html`<button type="button" class="link sm" aria-label=${t("addIdentity")} onClick=${() => setDialog({ View: AddDialog })}>
    ${t("add")}
  </button>`;
  const identity = dialog?.identity;
  return html`<${Section} title=${t("identities")} aside=${add}>
    <ul class="profile-list">
      ${customer.identities.map((identity) => html`<${IdentityRow} key="${identity.account}:${identity.address}" identity=${identity}>${menu(identity)}<//>`)}
    </ul>
    ${
      dialog &&
      html`<${dialog.View} customer=${customer} identity=${identity} onChange=${onChange} onClose=${() => setDialog(undefined)}
        witnesses=${conversations.filter((conversation) => identity && canWitness(identity, conversation))} />`
    }
  <//>`;
}

/** @param {{customer: customers.Customer, identity?: customers.Identity, onClose: () => void}} props */
export function StartDialog({ customer, identity = preferredIdentity(customer), onClose }) {
  return html`<${OutboundDialog} account=${identity?.account} address=${identity?.address} displayName=${customer.details?.name}
    onClose=${onClose} />`;
}

/** Returns the identity at which to write to a customer first, if there is any. @param {customers.Customer} customer */
export function preferredIdentity({ identities }) {
  const reachable = identities.filter(({ account }) => hasAdapter(account));
  return reachable.find(({ verified }) => verified) ?? reachable[0];
}
