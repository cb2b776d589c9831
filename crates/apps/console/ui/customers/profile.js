// One customer's profile: details, identities, CRM records and history.

import { hasRole, me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { Empty, ErrorBanner, whenLoaded } from "../components/states.js";
import { Avatar, plain } from "../components/text/text.js";
import { Section } from "../inbox/conversation/section.js";
import { hasEnded } from "../inbox/conversation/summary.js";
import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { CustomerTickets } from "../inbox/ticket/customer.js";
import { askForNumber, canDial } from "../inbox/voice/actions.js";
import { numberOf } from "../inbox/voice/dialogs.js";
import { t as phone } from "../inbox/voice/messages.js";
import { CrmRecords } from "./crm.js";
import { DetailFacts } from "./details.js";
import { EditDialog } from "./edit.js";
import { ContactList, useHistory } from "./history.js";
import { Identities, StartDialog, preferredIdentity } from "./identities.js";
import { MergeDialog, MergedProfiles } from "./merge.js";
import { t } from "./messages.js";
import { EraseDialog, ExportDialog } from "./privacy.js";
import { Labels, profileName } from "./summary.js";

/** @typedef {{customer: customers.Customer, onChange: () => void}} Props */

/** @param {Props} props */
function Header({ customer, onChange }) {
  const [dialog, setDialog] = useState(/** @type {{View: Function} | undefined} */ (undefined));
  const open = (/** @type {Function} */ View) => () => setDialog({ View });
  const [name, isAdmin] = [profileName(customer), hasRole("ROLE_ADMIN")];
  /** @type {import("../components/menu.js").MenuItems} */
  const items = [
    { label: t("mergeWith"), icon: "merge", onSelect: open(MergeDialog) },
    isAdmin && { label: t("exportData"), icon: "download", onSelect: open(ExportDialog) },
    isAdmin && { label: t("erase"), icon: "trash-2", onSelect: open(EraseDialog) },
  ];
  const call = () => askForNumber({ number: numberOf(customer), displayName: customer.details?.name });
  return html`<div class="head-row">
    <${Avatar} name=${name} size="l" />
    <div class="who"><h2 class="clip">${plain(name)}</h2><${Labels} details=${customer.details} /></div>
    <div class="row">
      ${
        me().agent &&
        preferredIdentity(customer) &&
        html`<button type="button" class="btn primary" onClick=${open(StartDialog)}>
          ${icon("send-horizontal")}${t("startConversation")}
        </button>`
      }
      ${canDial() && html`<button type="button" class="btn" onClick=${call}>${icon("phone")}${phone("call")}</button>`}
      <button type="button" class="btn" onClick=${open(EditDialog)}>${icon("pencil")}${t("edit")}</button>
      ${hasRole("ROLE_SUPERVISOR") && html`<${Menu} class="btn square" label=${t("moreActions")} items=${items}>${icon("ellipsis")}<//>`}
    </div>
    ${dialog && html`<${dialog.View} customer=${customer} onChange=${onChange} onClose=${() => setDialog(undefined)} />`}
  </div>`;
}

/** @param {Props} props */
function Cards({ customer, onChange }) {
  const history = useHistory(customer);
  const current = history.data?.conversations.find(
    (conversation) => !hasEnded(conversation) && conversation.agent && conversation.agent === me().agent,
  );
  return html`<div class="cards">
    <div>
      <${Section} title=${t("details")}><${DetailFacts} customer=${customer} /><//>
      <${Identities} customer=${customer} conversations=${history.data?.conversations ?? []} onChange=${onChange} />
      <${MergedProfiles} customer=${customer} onChange=${onChange} />
    </div>
    <div>
      <${CustomerTickets} profile=${customer} />
      ${history.data?.others.length !== 0 && html`<${ContactList} customer=${customer} current=${current} history=${history} />`}
      <${CrmRecords} customer=${customer} limit=${5} />
    </div>
  </div>`;
}

/** @param {{id: string, onChange: () => void}} props */
export function Profile({ id, onChange }) {
  const query = useQuery(
    (signal) => connection.call("CustomerService/GetCustomer", { customerId: id }, { signal }),
    [id],
  );
  if (query.error?.reason === "NOT_FOUND" || query.error?.reason === "FIELD_INVALID") {
    return html`<${Empty} icon="search" tone="neutral" title=${t("notFound")} text=${t("notFoundText")} />`;
  }
  const reload = () => {
    query.reload();
    onChange();
  };
  return whenLoaded(
    query,
    ({ customer }) =>
      customer &&
      html`<section class="profile" aria-label=${t("profile")}>
      <${Header} customer=${customer} onChange=${reload} />
      <div class="scroll"><${ErrorBanner} error=${query.error} /><${Cards} customer=${customer} onChange=${reload} /></div>
    </section>`,
  );
}
