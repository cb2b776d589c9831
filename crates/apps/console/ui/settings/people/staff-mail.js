// The choice of the mailbox that sends invitations, password links and notifications.

import { AddressWarning } from "../../cluster/address-warning.js";
import { field } from "../../components/forms/draft.js";
import { showForm } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { toast } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { accountName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { stepPath } from "../step.js";
import { t } from "./messages.js";

export async function loadMailboxes() {
  const { channels } = await connection.call("ChannelService/ListChannels", {});
  return channels.filter((channel) => channel.email);
}

/** @param {channels.Channel} mailbox @returns {import("../../components/forms/draft.js").Option} */
function optionOf({ account, publicAddress }) {
  const name = accountName(account);
  return [account, publicAddress && publicAddress !== name ? `${name} (${publicAddress})` : name];
}

/** @param {channels.Channel[]} mailboxes @param {() => void} done */
export function staffMailButton(mailboxes, done) {
  if (mailboxes.length === 0) return null;
  const choose = () =>
    showForm({
      title: t("staffMail"),
      description: t("staffMailText"),
      initial: { account: mailboxes.find((mailbox) => mailbox.sendsStaffMail)?.account ?? "" },
      fields: [field("account", t("staffMailbox"), { options: [["", t("staffMailOff")], ...mailboxes.map(optionOf)] })],
      async submit({ account }) {
        await connection.call("MailboxService/SetStaffMailbox", { requestId: newId(), account });
        toast(common("saved"));
        done();
      },
    });
  return html`<button type="button" class="btn" onClick=${choose}>${icon("mail")}${t("staffMail")}</button>`;
}

/** Warns unless a mailbox sends mail to staff. @param {channels.Channel[]} mailboxes */
export function staffMailWarning(mailboxes) {
  if (mailboxes.some((mailbox) => mailbox.sendsStaffMail)) return null;
  const hasNone = mailboxes.length === 0;
  return html`<div class="banner warn with-remedy">${icon("triangle-alert")}
    <p class="grow wrap">${t(hasNone ? "connectEmailFirst" : "staffMailMissing")}</p>
    ${hasNone && html`<a class="btn small" href=${stepPath("email")}>${t("connectEmail")}</a>`}
  </div>`;
}

/** Says what would keep an invitation from arriving or from opening, before it is sent. */
export function InvitationWarnings() {
  const mailboxes = useQuery(loadMailboxes, []).data;
  return html`${mailboxes && staffMailWarning(mailboxes)}<${AddressWarning} isSent />`;
}
