// The cluster's public address, each site's own address, and the former addresses that still work.

import { Dialog } from "../components/dialog.js";
import { Field } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { ErrorBanner } from "../components/states.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { siteName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {{requestId: string, kind: "public" | "site" | "former", url: string, site?: string}} Change */

const REFRESH_MS = 10_000;

const loadAddresses = async () => (await connection.call("AddressService/GetAddresses", {})).addresses;

/** @param {{change: Change, onDone: () => void, onClose: () => void}} props */
export function ChangeDialog({ change: { requestId, kind, url, site }, onDone, onClose }) {
  /** @param {Record<string, string>} values */
  async function submit(values) {
    if (kind === "former") await connection.call("AddressService/RemoveFormerAddress", { requestId, url });
    else if (kind === "site")
      await connection.call("AddressService/SetSiteAddress", { requestId, site, url: values.url?.trim() });
    else await connection.call("AddressService/SetPublicAddress", { requestId, url: values.url });
    toast(t(kind === "former" ? "addressRemoved" : "addressSaved"));
    onDone();
  }
  if (kind === "former") {
    return html`<${Dialog} title=${t("removeAddress", { url })} description=${t("removeAddressText")}
      submitLabel=${t("removeAddressButton")} danger onSubmit=${submit} onClose=${onClose} />`;
  }
  const isPublic = kind === "public";
  return html`<${Dialog} title=${isPublic ? t("changePublicAddress") : t("changeSiteAddress", { site: siteName(site) })}
    description=${t(isPublic ? "publicAddressText" : "siteAddressText")} submitLabel=${t("saveAddress")}
    onSubmit=${submit} onClose=${onClose}>
    <${Field} label=${t("address")} name="url" required=${isPublic} defaultValue=${url} spellcheck=${false}
      autocomplete="off" placeholder="https://${isPublic ? "support" : site}.example.com" />
  <//>`;
}

/** @param {{label: string, url: string, note?: string | false, action: string, symbol?: "pencil" | "x", onClick: () => void}} props */
function AddressRow({ label, url, note, action, symbol = "pencil", onClick }) {
  return html`<li class="row">
    <div class="grow">
      <p class="soft">${label}</p>
      <p class="wrap" dir="ltr">${url}</p>
      ${note && html`<p class="muted wrap">${note}</p>`}
    </div>
    <button type="button" class="btn small square" aria-label=${action} title=${action} onClick=${onClick}>${icon(symbol)}</button>
  </li>`;
}

export function AddressesCard() {
  const query = useQuery(loadAddresses, [], REFRESH_MS);
  const [change, setChange] = useState(/** @type {Change | undefined} */ (undefined));
  if (!query.data) return html`<${ErrorBanner} error=${query.error} />`;
  const { publicUrl, isPublicUrlSet, sites, formerUrls } = query.data;
  /** @param {Omit<Change, "requestId">} wanted */
  const open = (wanted) => () => setChange({ ...wanted, requestId: newId() });
  return html`<section class="card" aria-labelledby="cluster-addresses">
    <header><h2 id="cluster-addresses">${t("addresses")}</h2></header>
    <ul class="body addresses sm">
      <${AddressRow} label=${t("publicAddress")} url=${publicUrl} note=${!isPublicUrlSet && t("publicAddressUnset")}
        action=${t("changePublicAddress")} onClick=${open({ kind: "public", url: isPublicUrlSet ? publicUrl : "" })} />
      ${sites.map(
        ({ site, url, isOwn, hasNodes }) => html`<${AddressRow} key="${site} ${url}" label=${siteName(site)} url=${url}
          note=${hasNodes ? !isOwn && t("siteAddressUnset") : t("siteAddressPending")}
          action=${t("changeSiteAddress", { site: siteName(site) })} onClick=${open({ kind: "site", site, url: isOwn ? url : "" })} />`,
      )}
      ${formerUrls.map(
        (url) => html`<${AddressRow} key=${url} label=${t("formerAddress")} url=${url} symbol="x"
          action=${t("removeAddress", { url })} onClick=${open({ kind: "former", url })} />`,
      )}
    </ul>
    ${change && html`<${ChangeDialog} change=${change} onDone=${query.reload} onClose=${() => setChange(undefined)} />`}
  </section>`;
}
