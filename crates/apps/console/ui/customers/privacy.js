// Exports and erases a customer's data. A customer without an ID stands for their only identity, and an identity
// without an account for everyone who has its address.

import { navigate } from "../app/router.js";
import { Dialog, ReasonField } from "../components/dialog.js";
import { Checkbox } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { allPages } from "../components/list.js";
import { whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toast } from "../components/toast.js";
import { readOn } from "../inbox/conversation/reader.js";
import { saveFile } from "../lib/api/attachments.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html, useEffect, useMemo, useState } from "../lib/preact.js";
import { IdentityRow } from "./identities.js";
import { t } from "./messages.js";
import { customerOf, profileName } from "./summary.js";

/** These calls visit every cell. */
const CALL_MS = 60_000;
/** How long the dialog waits for an erasure, which can outlast a call across continents. */
const ERASURE_MS = 120_000;
/** The tickets of other customers that the dialog names. A colleague can be in copy on thousands. */
const OTHER_TICKETS_MAX = 20;
const CONSEQUENCES = /** @type {const} */ (["eraseCloses", "eraseDeletes", "eraseHides"]);

/** @typedef {{customerId: string} | {identity: customers.IdentityKey}} Target */

/**
 * Reads the profile, the other records and every transcript. `internal` has what staff and other people wrote.
 * @param {Target & {matchIds: string[]}} request @param {AbortSignal} signal
 * @param {(progress: {done: number, total: number}) => void} onProgress
 */
async function collect(request, signal, onProgress) {
  const pages = await allPages((pageToken) =>
    connection.call("CustomerService/ExportCustomer", { ...request, pageToken }, { signal, timeoutMs: CALL_MS }),
  ).catch((error) => {
    throw error.reason === "NOT_ALLOWED" ? new ApiError({ message: t("exportUnverified") }) : error;
  });
  const [first] = pages;
  const internalIds = new Set(first?.internalMessageIds);
  const isInternal = (/** @type {api.TranscriptItem} */ item) => internalIds.has(item.message?.requestId ?? "");

  const ids = new Set(pages.flatMap((page) => page.conversations).map(({ conversationId }) => conversationId));
  const [own, internal] = [/** @type {object[]} */ ([]), /** @type {object[]} */ ([])];
  for (const conversationId of ids) {
    onProgress({ done: own.length, total: ids.size });
    const { conversation, items, notes } = await readOn(conversationId, undefined, signal);
    own.push({ conversation, items: items.filter((item) => !isInternal(item)) });
    const withheld = items.filter(isInternal);
    if (withheld.length + notes.length > 0) internal.push({ conversationId, items: withheld, notes });
  }
  return {
    own: { profile: first?.customer, records: JSON.parse(first?.recordsJson || "{}"), conversations: own },
    internal: { records: JSON.parse(first?.internalRecordsJson || "{}"), conversations: internal },
  };
}

/** Lists what a customer's addresses reach, and keeps the admin's choice. @param {customers.Customer} customer */
function useMatches({ customerId, identities: [first] }) {
  /** @type {Target} */
  const target = customerId
    ? { customerId }
    : { identity: { account: first?.account ?? "", address: first?.address ?? "" } };
  const query = useQuery(
    (signal) => connection.call("CustomerService/ListCustomerMatches", target, { signal, timeoutMs: CALL_MS }),
    [],
  );
  const [matchIds, choose] = useState(/** @type {string[]} */ ([]));
  return { query, matchIds, choose, request: { ...target, matchIds } };
}

/** @param {{match: customers.CustomerMatch, children?: import("../lib/preact.js").Children}} props */
function MatchCard({ match, children }) {
  return html`<li>
    ${children}
    <ul class="profile-list">${match.identities.map((identity) => html`<${IdentityRow} identity=${identity} />`)}</ul>
    <div class="sm">
      ${match.tickets.map(({ ticketId, subject }) => html`<p class="clip"><span class="muted">${ticketId}</span> ${plain(subject)}</p>`)}
      ${match.singleRequest && html`<p class="muted">${t("matchSingleRequest")}</p>`}
      ${match.hasMoreTickets && html`<p class="muted">${t("matchMoreTickets")}</p>`}
      <p class="muted">${t("matchConversations", { number: match.conversationCount })}</p>
    </div>
  </li>`;
}

/** @param {{matches: ReturnType<typeof useMatches>, heading: string, hint: string}} props `hint` explains the choice. */
function MatchList({ matches: { query, matchIds, choose }, heading, hint }) {
  /** @param {customers.CustomerMatch} match */
  function choice(match) {
    const { matchId } = match;
    const isChosen = matchIds.includes(matchId);
    const toggle = () => choose(isChosen ? matchIds.filter((id) => id !== matchId) : [...matchIds, matchId]);
    const ticketId = match.singleRequest && match.tickets[0]?.ticketId;
    const label = t("matchInclude", { name: ticketId || profileName(customerOf(match)) });
    return html`<${MatchCard} key=${matchId} match=${match}><${Checkbox} label=${label} checked=${isChosen} onChange=${toggle} /><//>`;
  }
  return whenLoaded(query, ({ matches }) => {
    const [confirmed, others] = [
      matches.filter((match) => match.confirmed),
      matches.filter((match) => !match.confirmed),
    ];
    return html`<p class="medium">${confirmed.length > 0 ? heading : t("matchNone")}</p>
      ${confirmed.length > 0 && html`<ul class="match-cards">${confirmed.map((match) => html`<${MatchCard} key=${match.matchId} match=${match} />`)}</ul>`}
      ${
        others.length > 0 &&
        html`<div><p class="medium">${t("matchUnconfirmed")}</p><p class="sm muted">${hint}</p></div>
          <ul class="match-cards">${others.map(choice)}</ul>`
      }`;
  });
}

/** @param {object} data @param {string} name */
const saveJson = (data, name) => saveFile(new Blob([JSON.stringify(data, null, 2)]), `${name}.json`);

/** @param {import("./identity-dialogs.js").Props} props */
export function ExportDialog({ customer, onClose }) {
  const matches = useMatches(customer);
  const [progress, setProgress] = useState(/** @type {{done: number, total: number} | undefined} */ (undefined));
  const closed = useMemo(() => new AbortController(), []);
  useEffect(() => () => closed.abort(), []);
  async function submit() {
    const data = await collect(matches.request, closed.signal, setProgress).finally(() => setProgress(undefined));
    const name = customer.customerId || "customer";
    saveJson(data.own, name);
    saveJson(data.internal, `${name}-internal`);
  }
  // An address can contain characters that a shell would act on.
  const { account, address } = customer.identities[0] ?? { account: "", address: "" };
  const argument = customer.customerId || `'${`${account && `${account}:`}${address}`.replaceAll("'", "'\\''")}'`;
  const includes = matches.matchIds.map((id) => ` --include ${id}`).join("");
  return html`<${Dialog} title=${t("exportTitle", { name: profileName(customer) })} description=${t("exportText")}
    submitLabel=${t("download")} disabled=${!matches.query.data} onSubmit=${submit} onClose=${onClose}>
    <${MatchList} matches=${matches} heading=${t("exportIdentities")} hint=${t("exportUnconfirmed")} />
    <p class="soft">${t("exportFiles")} <code class="wrap">antiphon customer export ${argument}${includes} --to DIR</code></p>
    <p class="muted" role="status">${progress && t("exportProgress", { done: progress.done, count: progress.total })}</p>
  <//>`;
}

/** @param {import("./identity-dialogs.js").Props} props */
export function EraseDialog({ customer, onChange, onClose }) {
  const matches = useMatches(customer);
  /** @param {Record<string, string>} form */
  async function submit({ reason }) {
    const request = { ...matches.request, requestId: newId(), reason };
    await connection.call("CustomerService/EraseCustomer", request, { timeoutMs: CALL_MS, patienceMs: ERASURE_MS });
    toast(t("eraseDone"));
    navigate("/customers", { replace: true });
    onChange();
  }
  const others = matches.query.data?.otherTicketIds ?? [];
  return html`<${Dialog} danger title=${t("eraseQuestion", { name: profileName(customer) })} description=${t("eraseText")}
    submitLabel=${t("erasePermanently")} disabled=${!matches.query.data} onSubmit=${submit} onClose=${onClose}>
    <ul class="consequences">${CONSEQUENCES.map((key) => html`<li class="row top">${icon("circle-x", "s")}${t(key)}</li>`)}</ul>
    <${MatchList} matches=${matches} heading=${t("eraseIdentities")} hint=${t("eraseUnconfirmed")} />
    ${
      others.length > 0 &&
      html`<div class="sm">
        <p class="soft">${t("eraseOthers", { tickets: others.slice(0, OTHER_TICKETS_MAX).join(", ") })}</p>
        ${others.length > OTHER_TICKETS_MAX && html`<p class="muted">${t("matchMoreTickets")}</p>`}
      </div>`
    }
    <${ReasonField} hint=${t("eraseReasonHint")} />
    <${Checkbox} label=${t("eraseConfirm")} required />
  <//>`;
}
