// Following a ticket, and who else does.

import { me } from "../../app/session.js";
import { icon } from "../../components/icon.js";
import { Avatar, plain } from "../../components/text/text.js";
import { toast, toastError } from "../../components/toast.js";
import { useAction } from "../../lib/hooks.js";
import { userName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { write } from "./data.js";
import { Fold } from "./fold.js";
import { isMerged } from "./labels.js";
import { t } from "./messages.js";

/** Returns the action that starts or stops following. @param {tickets.Ticket} ticket */
export function followAction({ ticketId, followers }) {
  const following = !followers.includes(me().name);
  const onSelect = () =>
    write("TicketService/SetTicketFollowing", { ticketId, following }).then(
      () => toast(t(following ? "nowFollowing" : "noLongerFollowing", { id: ticketId })),
      toastError,
    );
  const symbol = /** @type {import("../../components/icon.js").IconName} */ (following ? "eye" : "bell-off");
  return { label: t(following ? "follow" : "unfollow"), icon: symbol, onSelect };
}

/** @param {{ticket: tickets.Ticket}} props */
export function Followers({ ticket }) {
  const action = useAction();
  if (isMerged(ticket)) return null;
  const names = ticket.followers.map((user) => userName(user));
  const { label, icon: symbol, onSelect } = followAction(ticket);
  return html`<${Fold} id="followers" title=${t("followers")} summary=${names.length > 1 ? names.length : names[0]}><div class="part">
    ${
      names.length > 0
        ? html`<ul class="lines">${names.map((name) => html`<li class="row"><${Avatar} name=${name} size="s" /><span class="clip">${plain(name)}</span></li>`)}</ul>`
        : html`<p class="muted sm">${t("followersText")}</p>`
    }
    <p><button type="button" class="btn small" aria-busy=${action.busy} onClick=${() => action.run(onSelect)}>${icon(symbol)}${label}</button></p>
  </div><//>`;
}
