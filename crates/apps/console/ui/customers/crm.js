// A customer's orders, warranties and returns. They load on their own, so that a slow CRM delays nothing else.

import { icon } from "../components/icon.js";
import { t as common } from "../components/messages.js";
import { plain } from "../components/text/text.js";
import { Section, sectionBody } from "../inbox/conversation/section.js";
import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useEffect, useState } from "../lib/preact.js";
import { t } from "./messages.js";

const KINDS = /** @type {const} */ ([
  ["orders", "package"],
  ["warranties", "shield-check"],
  ["returns", "undo-2"],
]);
/** Longer than the longest deadline of a CRM, so that a slow CRM is not mistaken for a failed node. */
const CALL_MS = 10_000;
/** Without a CRM, the answer comes sooner than this, and no placeholder appears. */
const PLACEHOLDER_AFTER_MS = 400;

/** @param {{record: customers.CrmRecord, symbol: import("../components/icon.js").IconName}} props */
function CrmRecord({ record: { id, title, status, date, amount, url }, symbol }) {
  const name = plain(title || id || "–");
  return html`<li class="row top">
    <span class="tile neutral">${icon(symbol)}</span>
    <div class="grow">
      <p class="heading">
        ${
          /^https?:\/\//i.test(url)
            ? html`<a class="link" href=${url} target="_blank" rel="noopener noreferrer">${name}</a>`
            : html`<span class="medium">${name}</span>`
        }
        ${amount && html`<b class="clip num">${plain(amount)}</b>`}
      </p>
      <p class="clip muted sm">${plain([title && id, date].filter(Boolean).join(" · "))}</p>
      ${status && html`<span class="badge blue profile-badge"><span class="clip">${plain(status)}</span></span>`}
    </div>
  </li>`;
}

/** @param {{kind: (typeof KINDS)[number], records: customers.CrmRecord[], limit: number}} props */
function Records({ kind: [name, symbol], records, limit }) {
  const [showsAll, setShowsAll] = useState(false);
  const toggle =
    records.length > limit &&
    html`<button type="button" class="link sm" aria-expanded=${showsAll}
      onClick=${() => setShowsAll(!showsAll)}>${showsAll ? t("showFewer") : t("allOf", { count: records.length })}</button>`;
  return html`<${Section} title=${t(name)} aside=${toggle}>
    <ul class="profile-records">
      ${records.slice(0, showsAll ? undefined : limit).map((record) => html`<${CrmRecord} record=${record} symbol=${symbol} />`)}
    </ul>
  <//>`;
}

/** Shows nothing if no CRM serves the customer. @param {{customer: customers.Customer, limit: number}} props */
export function CrmRecords({ customer: { customerId, details, identities }, limit }) {
  const [attempt, setAttempt] = useState(0);
  const query = useQuery(
    (signal) => connection.call("CustomerService/GetCrmRecords", { customerId }, { signal, timeoutMs: CALL_MS }),
    [customerId, details?.externalId, identities.filter(({ verified }) => verified), attempt],
  );
  const [isSlow, setSlow] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setSlow(true), PLACEHOLDER_AFTER_MS);
    return () => clearTimeout(timer);
  }, []);
  const { data } = query;
  if (data ? !data.configured : !query.error && !isSlow) return null;
  const kinds = KINDS.filter(([name]) => data?.[name].length);
  if (data && kinds.length > 0) {
    return kinds.map(
      (kind) => html`<${Records} key=${kind[0]} kind=${kind} records=${data[kind[0]]} limit=${limit} />`,
    );
  }
  return html`<${Section} title=${t("orders")}>${sectionBody(query, ({ error }) =>
    error
      ? html`<div class="row top">
        <p class="grow wrap sm"><span class="toned warn medium">${t("crmFailed")}</span> <span class="muted">${plain(error)}</span></p>
        <button type="button" class="btn small" onClick=${() => setAttempt(attempt + 1)}>${common("retry")}</button>
      </div>`
      : html`<p class="muted sm">${t("noCrmRecords")}</p>`,
  )}<//>`;
}
