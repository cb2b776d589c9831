// What a search for an address finds beyond the profiles.

import { hasRole } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { Avatar, plain } from "../components/text/text.js";
import { Section } from "../inbox/conversation/section.js";
import { CustomerTickets } from "../inbox/ticket/customer.js";
import { html, useState } from "../lib/preact.js";
import { IdentityRow } from "./identities.js";
import { t } from "./messages.js";
import { EraseDialog, ExportDialog } from "./privacy.js";
import { customerOf, profileName } from "./summary.js";

/** @param {{customer: customers.Customer, label: string, class: string, onChange: () => void, children: import("../lib/preact.js").Children}} props */
function PrivacyMenu({ customer, onChange, children, ...button }) {
  const [dialog, setDialog] = useState(/** @type {{View: Function} | undefined} */ (undefined));
  /** @type {import("../components/menu.js").MenuItems} */
  const items = [
    { label: t("exportData"), icon: "download", onSelect: () => setDialog({ View: ExportDialog }) },
    { label: t("erase"), icon: "trash-2", onSelect: () => setDialog({ View: EraseDialog }) },
  ];
  return html`<${Menu} ...${button} items=${items}>${children}<//>
    ${dialog && html`<${dialog.View} customer=${customer} onChange=${onChange} onClose=${() => setDialog(undefined)} />`}`;
}

/** Exports or erases whoever has an address, even if a search finds no one. @param {{address: string, onChange: () => void}} props */
export function AddressActions({ address, onChange }) {
  const customer = customerOf({ customerId: "", name: "", identities: [{ account: "", address, verified: false }] });
  const label = t("addressActions");
  return html`<div class="address-actions">
    <${PrivacyMenu} class="btn small" label=${label} customer=${customer} onChange=${onChange}>${label}<//>
  </div>`;
}

/** @param {{match: customers.CustomerMatch, onChange: () => void}} props */
export function WithoutProfile({ match, onChange }) {
  const customer = customerOf(match);
  const name = profileName(customer);
  return html`<section class="profile" aria-label=${t("profile")}>
    <div class="head-row">
      <${Avatar} name=${name} size="l" />
      <div class="who"><h2 class="clip">${plain(name)}</h2><p class="muted sm">${t("noProfile")}</p></div>
      ${
        hasRole("ROLE_ADMIN") &&
        html`<div class="row"><${PrivacyMenu} class="btn square" label=${t("moreActions")} customer=${customer} onChange=${onChange}>${icon("ellipsis")}<//></div>`
      }
    </div>
    <div class="scroll"><div class="cards">
      <div><${Section} title=${t("identities")}>
        <ul class="profile-list">${match.identities.map((identity) => html`<${IdentityRow} identity=${identity} />`)}</ul>
      <//></div>
      <div><${CustomerTickets} profile=${customer} /></div>
    </div></div>
  </section>`;
}
