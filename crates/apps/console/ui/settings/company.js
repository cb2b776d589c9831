// The company's name and address, which customers and invited people see.

import { AddressWarning, changePublicAddress, publicUrl } from "../cluster/address-warning.js";
import { t as cluster } from "../cluster/messages.js";
import { field } from "../components/forms/draft.js";
import { Page, Panel, RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { t as people } from "./people/messages.js";

async function load() {
  const { revision, ...settings } = await connection.call("UserService/GetCompany", {});
  return { settings, revision };
}

/** @param {{name: string, setupFinished: boolean}} settings @param {Int64} revision */
function save(settings, revision) {
  return connection.call("UserService/SetCompany", { requestId: newId(), ...settings, revision });
}

/** Stops the console from opening on the setup list, for every admin. */
export async function finishSetup() {
  const { settings, revision } = await load();
  if (!settings.setupFinished) await save({ ...settings, setupFinished: true }, revision);
  // This site's replica may not have the change yet.
  const info = connection.info.peek();
  if (info) connection.info.value = { ...info, needsSetup: false };
}

export function Company() {
  const query = useQuery(load, []);
  const fields = [field("name", t("company"), { attributes: { required: true, dir: "auto" } })];
  const groups = [{ title: t("company"), text: people("companyText"), fields }];
  return html`<${Page} title=${people("companyTitle")}>
    <${Panel} title=${cluster("publicAddress")} text=${people("addressText")}>
      <div class="row full">
        <span class="wrap" dir="ltr">${publicUrl()}</span>
        <button type="button" class="btn end" onClick=${changePublicAddress}>${cluster("changePublicAddress")}</button>
      </div>
      <${AddressWarning} />
    <//>
    ${whenLoaded(
      query,
      (initial) =>
        html`<${RevisionForm} groups=${groups} initial=${initial} load=${load} save=${save} onSaved=${() => void connection.probe()} />`,
    )}
  <//>`;
}
