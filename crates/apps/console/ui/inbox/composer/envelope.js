// A mail's recipients, subject and signature.

import { field } from "../../components/draft.js";
import { showForm } from "../../components/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { plain } from "../../components/text.js";
import { connection, newId } from "../../lib/connection.js";
import { isSendKey } from "../../lib/hooks.js";
import { accountName } from "../../lib/names.js";
import { html, useId, useRef, useState } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { signature } from "../catalog.js";
import { mailboxes } from "../channels.js";
import { t } from "../messages.js";
import { NEW_MAIL } from "../paths.js";
import { saved, setEnvelope } from "../saved.js";
import { t as tickets } from "../ticket/messages.js";
import { isAddress, parseAddresses } from "./mail.js";

/** @typedef {import("../ticket/page.js").Item} Item */
/** @typedef {import("./mail.js").Envelope} Envelope */

/** @type {tickets.ProposedRecipients} */
const NO_PROPOSAL = { to: [], cc: [], others: [] };

/** Returns what the agent has chosen, and the proposal for the rest. @param {Item} item */
export function currentEnvelope({ id, page }) {
  const chosen = saved(id, "envelope") ?? {};
  const ofReply = page?.recipients ?? NO_PROPOSAL;
  const proposal = chosen.kind === "forward" ? NO_PROPOSAL : ofReply;
  const kind = chosen.kind ?? (proposal.cc.length > 0 ? "replyAll" : "reply");
  const {
    to = proposal.to,
    cc = kind === "replyAll" ? proposal.cc : [],
    bcc = [],
    subject = "",
    sequence = 0,
  } = chosen;
  const offered = proposal.others.filter((address) => ![...to, ...cc, ...bcc].includes(address));
  const account = chosen.account ?? mailboxes()[0]?.account ?? "";
  return { kind, sequence, account, to, cc, bcc, subject, offered, hasCopies: ofReply.cc.length > 0 };
}

/** @param {string} id @param {Envelope} changes */
function change(id, changes) {
  setEnvelope(id, { ...saved(id, "envelope"), ...changes });
}

/** @param {{label: string, addresses: string[], onChange: (addresses: string[]) => void}} props */
function Addresses({ label, addresses, onChange }) {
  const id = useId();
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  function commit() {
    const typed = parseAddresses(input.current?.value ?? "");
    if (input.current) input.current.value = "";
    if (typed.length > 0) onChange([...new Set([...addresses, ...typed])]);
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (event.key === "Backspace" && !input.current?.value && !event.repeat) onChange(addresses.slice(0, -1));
    if (!isSendKey(event) && event.key !== "," && event.key !== ";") return;
    event.preventDefault();
    commit();
  }
  /** @param {string} address */
  function remove(address) {
    input.current?.focus();
    onChange(addresses.filter((other) => other !== address));
  }
  return html`<div class="addresses" role="group" aria-labelledby="${id}-label">
    <label id="${id}-label" class="muted" for=${id}>${label}</label>
    ${addresses.map(
      (address) => html`<span key=${address} class="address ${isAddress(address) ? "neutral" : "bad"}">
        ${!isAddress(address) && icon("circle-alert", "xs")}<span class="clip">${plain(address)}</span>
        <button type="button" aria-label=${common("removeNamed", { name: address })} onClick=${() => remove(address)}>${icon("x", "xs")}</button>
      </span>`,
    )}
    <input ref=${input} id=${id} inputmode="email" autocomplete="off" spellcheck=${false} onKeyDown=${onKeyDown} onBlur=${commit} />
  </div>`;
}

/** @param {{id: string, account: string}} props */
function Sender({ id, account }) {
  return html`<label class="addresses"><span class="muted">${t("from")}</span>
    <select value=${account} onChange=${(/** @type {{currentTarget: HTMLSelectElement}} */ event) => change(id, { account: event.currentTarget.value })}>
      ${mailboxes().map((mailbox) => html`<option key=${mailbox.account} value=${mailbox.account}>${mailbox.publicAddress || accountName(mailbox.account)}</option>`)}
    </select>
  </label>`;
}

/** @param {{item: Item}} props */
export function EnvelopeFields({ item }) {
  const { id, ticket, page } = item;
  const { kind, sequence, account, to, cc, bcc, subject, offered } = currentEnvelope(item);
  const [opened, setOpened] = useState(/** @type {string[]} */ (id === NEW_MAIL ? ["subject"] : []));
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const isShown = { cc: cc.length > 0, bcc: bcc.length > 0, subject: subject !== "" };
  /** @param {"cc" | "bcc" | "subject"} name */
  const shows = (name) => isShown[name] || opened.includes(name);
  /** @param {"cc" | "bcc" | "subject"} name @param {string} label */
  function opener(name, label) {
    function open() {
      setOpened([...opened, name]);
      requestAnimationFrame(() =>
        /** @type {HTMLElement | null | undefined} */ (
          root.current?.querySelector(`[data-field=${name}] input`)
        )?.focus(),
      );
    }
    return !shows(name) && html`<button type="button" class="link" onClick=${open}>${label}</button>`;
  }
  /** @param {"cc" | "bcc"} name @param {string[]} addresses */
  const copies = (name, addresses) =>
    shows(name) &&
    html`<div data-field=${name} onFocusIn=${() => setOpened([...new Set([...opened, name])])}>
      <${Addresses} label=${t(name)} addresses=${addresses} onChange=${(/** @type {string[]} */ next) => change(id, { [name]: next })} />
    </div>`;
  const add = (/** @type {string} */ address) =>
    change(id, to.length > 0 ? { cc: [...cc, address] } : { to: [address] });
  const forwarded = kind === "forward" && page?.entries.find((entry) => entry.sequence === sequence);
  return html`<div ref=${root} class="envelope-fields">
    ${id === NEW_MAIL && html`<${Sender} id=${id} account=${account} />`}
    <div class="row top">
      <${Addresses} label=${t("to")} addresses=${to} onChange=${(/** @type {string[]} */ next) => change(id, { to: next })} />
      ${opener("cc", t("cc"))}${opener("bcc", t("bcc"))}${opener("subject", tickets("subject"))}
    </div>
    ${copies("cc", cc)}${copies("bcc", bcc)}
    ${
      shows("subject") &&
      html`<label class="addresses" data-field="subject"><span class="muted">${tickets("subject")}</span>
        <input maxlength=${LIMITS["tickets.NewMail.subject.bytes"]} dir="auto" autocomplete="off" placeholder=${ticket?.subject} value=${subject}
          onFocus=${() => setOpened([...new Set([...opened, "subject"])])}
          onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => change(id, { subject: event.currentTarget.value })} />
      </label>`
    }
    ${
      offered.length > 0 &&
      html`<div class="addresses" role="group" aria-label=${t(to.length > 0 ? "notIncluded" : "chooseRecipient")}>
        <span class=${to.length > 0 ? "muted" : "toned warn medium"}>${t(to.length > 0 ? "notIncluded" : "chooseRecipient")}</span>
        ${offered.map((address) => html`<button key=${address} type="button" class="btn small" onClick=${() => add(address)}>${icon("plus")}${plain(address)}</button>`)}
      </div>`
    }
    ${forwarded && html`<p class="muted clip">${t("forwarding", { address: forwarded.mail?.from?.address ?? "", subject: forwarded.mail?.subject ?? "" })}</p>`}
  </div>`;
}

export function editSignature() {
  showForm({
    title: t("editSignature"),
    description: t("signatureText"),
    initial: { text: signature.value ?? "" },
    fields: [field("text", t("signature"), { kind: "textarea", attributes: { rows: 5, maxlength: 680 } })],
    async submit({ text = "" }) {
      await connection.call("TicketService/SetSignature", { requestId: newId(), text });
      signature.value = text;
    },
  });
}
