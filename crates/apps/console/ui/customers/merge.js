// Merges two profiles of the same person, and restores a merged one.

import { navigate } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { Dialog } from "../components/dialog.js";
import { icon } from "../components/icon.js";
import { Empty, PartialBanner, whenLoaded } from "../components/states.js";
import { Avatar, plain } from "../components/text/text.js";
import { toast } from "../components/toast.js";
import { Section } from "../inbox/conversation/section.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { DetailFacts } from "./details.js";
import { IdentityRow } from "./identities.js";
import { t } from "./messages.js";
import { Match, SearchField, useSearch } from "./search.js";
import { Labels, profileName, profilePath } from "./summary.js";

/** @typedef {import("./identity-dialogs.js").Props} Props */
/** @typedef {[kept: customers.Customer, merged: customers.Customer]} Pair */

/** @param {{exceptId?: string, onPick: (other: customers.Customer) => void}} props */
export function Picker({ exceptId, onPick }) {
  const [text, setText] = useState("");
  return html`<${SearchField} value=${text} onChange=${setText} />
    <div class="candidates">${whenLoaded(useSearch(text), ({ customers, missingCells }) => {
      const others = customers.filter(({ customerId }) => customerId !== exceptId);
      return html`<${PartialBanner} cells=${missingCells} />
        ${others.length === 0 && html`<${Empty} icon="search" tone="neutral" title=${t("noMatches")} text=${t("noMatchesText")} />`}
        <ul>${others.map(
          (other) => html`<li key=${other.customerId}>
            <button type="button" class="match" onClick=${() => onPick(other)}><${Match} customer=${other} exact /></button>
          </li>`,
        )}</ul>`;
    })}</div>`;
}

/** @param {{customer: customers.Customer, title: string, tone: string}} props */
function Side({ customer, title, tone }) {
  const name = profileName(customer);
  return html`<div class="side ${tone}" role="group" aria-label=${title}>
    <p class="toned medium sm">${title}</p>
    <div class="row"><${Avatar} name=${name} size="m" /><h3 class="clip">${plain(name)}</h3></div>
    <${Labels} details=${customer.details} />
    <ul class="profile-list">${customer.identities.map((identity) => html`<${IdentityRow} identity=${identity} />`)}</ul>
    <${DetailFacts} customer=${customer} />
  </div>`;
}

/** @param {{pair: Pair, onChange: (pair?: Pair) => void}} props */
function Comparison({ pair: [kept, merged], onChange }) {
  const swap = useRef(/** @type {HTMLElement | null} */ (null));
  useEffect(() => swap.current?.focus(), []);
  return html`<div class="row">
      <button type="button" class="btn small" onClick=${() => onChange()}>${icon("arrow-left")}${t("chooseAnother")}</button>
      <button type="button" class="btn small" ref=${swap} onClick=${() => onChange([merged, kept])}>
        ${icon("arrow-right-left")}${t("swap")}
      </button>
    </div>
    <div class="pair">
      <${Side} customer=${kept} title=${t("remains")} tone="accent" />
      <${Side} customer=${merged} title=${t("isMerged")} tone="neutral" />
    </div>
    <div class="banner warn">${icon("triangle-alert")}<p>${t("mergeText")}</p></div>`;
}

/** @param {Props} props */
export function MergeDialog({ customer, onChange, onClose }) {
  const [pair, setPair] = useState(/** @type {Pair | undefined} */ (undefined));
  async function submit() {
    const [{ customerId }, { customerId: mergedCustomerId }] = /** @type {Pair} */ (pair);
    await connection.call("CustomerService/MergeCustomers", { requestId: newId(), customerId, mergedCustomerId });
    toast(t("mergeDone"));
    navigate(profilePath(customerId) + location.search, { replace: true });
    onChange();
  }
  return html`<${Dialog} wide title=${t("mergeTitle")} description=${t(pair ? "mergeCheck" : "mergePick")} submitLabel=${t("merge")}
    disabled=${!pair} onSubmit=${submit} onClose=${onClose}>
    ${
      pair
        ? html`<${Comparison} pair=${pair} onChange=${setPair} />`
        : html`<${Picker} exceptId=${customer.customerId} onPick=${(/** @type {customers.Customer} */ other) => setPair([customer, other])} />`
    }
  <//>`;
}

/** The profiles that were merged into this one, or nothing. @param {Omit<Props, "onClose">} props */
export function MergedProfiles({ customer, onChange }) {
  const [chosen, setChosen] = useState(/** @type {customers.MergedCustomer | undefined} */ (undefined));
  if (customer.merged.length === 0) return null;
  async function unmerge() {
    await connection.call("CustomerService/UnmergeCustomer", {
      requestId: newId(),
      mergedCustomerId: chosen?.customerId,
    });
    toast(t("unmergeDone"));
    onChange();
  }
  return html`<${Section} title=${t("mergedProfiles")}>
    <ul class="profile-list">${customer.merged.map(
      (merged) => html`<li key=${merged.customerId} class="row">
        <span class="tile neutral">${icon("merge")}</span>
        <div class="grow">
          <p class="clip medium">${plain(merged.name || merged.customerId)}</p>
          <p class="muted sm">${dateTime(merged.mergedWallMs, { year: "numeric" })}</p>
        </div>
        ${hasRole("ROLE_SUPERVISOR") && html`<button type="button" class="btn small" onClick=${() => setChosen(merged)}>${t("unmerge")}</button>`}
      </li>`,
    )}</ul>
    ${
      chosen &&
      html`<${Dialog} title=${t("unmergeQuestion", { name: chosen.name || chosen.customerId })} description=${t("unmergeText")}
        submitLabel=${t("unmerge")} onSubmit=${unmerge} onClose=${() => setChosen(undefined)} />`
    }
  <//>`;
}
