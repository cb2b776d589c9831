// The step "Connect email" of the Get started page. Providers send every sign-in back to it.

import { AddressWarning } from "../../cluster/address-warning.js";
import { Loading, whenLoaded } from "../../components/states.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useEffect } from "../../lib/preact.js";
import { accountsOf } from "../channels/accounts.js";
import { EmailForm } from "../channels/email.js";
import { t } from "../email/messages.js";
import { acceptReturn, isReturning } from "../email/oauth.js";
import { loadMailboxes } from "../people/staff-mail.js";

/** The states in which a mailbox neither receives nor sends. */
const STOPPED = ["CHANNEL_HEALTH_DOWN", "CHANNEL_HEALTH_DISABLED"];

/** @param {import("../step.js").StepProps} props */
function View({ routing, onDone }) {
  const isBack = isReturning();
  useEffect(() => void (isBack && acceptReturn()), [isBack]);
  const query = useQuery(loadMailboxes, []);
  if (isBack) return html`<${Loading} />`;
  return whenLoaded(query, (mailboxes) => {
    const mailbox = mailboxes.find(({ needsSignIn }) => needsSignIn) ?? mailboxes[0];
    return html`<${AddressWarning} />
      <${EmailForm} account=${mailbox?.account ?? accountsOf(routing.config, "email")[0]} onDone=${onDone} />`;
  });
}

/** @type {import("../step.js").Step} */
export const step = {
  async progress() {
    const mailboxes = await loadMailboxes();
    if (mailboxes.some(({ needsSignIn }) => needsSignIn)) return { isDone: false, summary: t("signInAgain") };
    const working = mailboxes.filter(({ health }) => !STOPPED.includes(health));
    if (working.length === 0) return { isDone: false, summary: mailboxes.length > 0 ? t("noneWorks") : undefined };
    const addresses = working.map(({ publicAddress }) => publicAddress).filter(Boolean);
    return { isDone: true, summary: addresses.slice(0, 3).join(", ") };
  },
  View,
};
