// The sample customer's simulated messenger and mailbox.

import { icon } from "../components/icon.js";
import { errorText } from "../components/states.js";
import { MessageText, plain } from "../components/text/text.js";
import { time } from "../lib/format.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { CUSTOMER, IDENTITIES, listMessages, showsDevices, write } from "./simulation.js";
import { Story } from "./story.js";

/** @typedef {keyof typeof IDENTITIES} Kind */

const COMPANY = "Meridian Travel";

/** @param {{message: simulator.SimulatedMessage, kind: Kind}} props */
function Message({ message: { fromCustomer, text, fileNames, wallMs, mail }, kind }) {
  return html`<div class="item ${fromCustomer ? "own" : ""}">
    <p class=${kind === "mailbox" ? "row sm" : "sr"}><b>${fromCustomer ? CUSTOMER : COMPANY}</b> <time class="end muted">${time(wallMs)}</time></p>
    ${mail?.subject && html`<p class="sm clip" dir="auto"><b>${plain(mail.subject)}</b></p>`}
    <${MessageText} text=${text} />
    ${fileNames.map((name) => html`<p class="row tight sm">${icon("file-text", "s")}<span class="clip">${plain(name)}</span></p>`)}
  </div>`;
}

/** @param {{kind: Kind, onSent: () => void}} props */
function Composer({ kind, onSent }) {
  const [action, [text, setText]] = [useAction(), useState("")];
  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    if (!text.trim() || !(await action.run(() => write(IDENTITIES[kind], text)))) return;
    setText((current) => (current.startsWith(text) ? current.slice(text.length) : current));
    onSent();
  }
  return html`${action.error && html`<p class="banner bad sm" role="alert">${errorText(action.error)}</p>`}
    <form class="input" onSubmit=${submit}>
      <input aria-label=${t(`${kind}Write`)} placeholder=${t(`${kind}Write`)} maxlength="1000" dir="auto" autocomplete="off" value=${text}
        onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => setText(event.currentTarget.value)} />
      <button class="btn small square primary" aria-label=${t("send")} aria-busy=${action.busy}>${icon("arrow-up")}</button>
    </form>`;
}

/** @param {{kind: Kind}} props */
function Device({ kind }) {
  const { data, error, reload } = useQuery((signal) => listMessages(IDENTITIES[kind], signal), [], 1_000);
  return html`<div class="device ${kind}" role="group" aria-label=${t(kind)}>
    <div class="row title">
      ${icon(kind === "mailbox" ? "mail" : "message-circle")}
      <div class="grow"><h3>${t(kind)}</h3><p class="muted xs clip">${kind === "mailbox" ? IDENTITIES.mailbox.address : COMPANY}</p></div>
      <span class="badge outline">${t("simulated")}</span>
    </div>
    ${error && html`<p class="banner warn sm" role="alert">${errorText(error)}</p>`}
    ${data?.down && html`<p class="banner bad sm" role="alert">${icon("unplug", "s")}${t("providerDown")}</p>`}
    <div class="items" role="log" tabindex="0" aria-label=${t(kind)}>
      <div>
        ${data?.messages.length === 0 && html`<p class="muted none">${t(`${kind}Empty`)}</p>`}
        ${data?.messages.map((message) => html`<${Message} key=${message.id} message=${message} kind=${kind} />`)}
      </div>
    </div>
    <${Composer} kind=${kind} onSent=${reload} />
  </div>`;
}

export function Devices() {
  return html`<section class="devices" aria-labelledby="devices">
    <div class="row top">
      <div class="grow"><h2 id="devices">${t("devices")}</h2><p class="soft">${t("devicesText")}</p></div>
      <button type="button" class="btn square ghost" aria-label=${t("hideDevices")} onClick=${() => (showsDevices.value = false)}>${icon("x")}</button>
    </div>
    <${Story} />
    <div class="pair"><${Device} kind="messenger" /><${Device} kind="mailbox" /></div>
  </section>`;
}
