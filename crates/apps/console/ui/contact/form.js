// The contact form, and the request that it has opened.
//
// Invariants: the address receives only the widget's confirmation link, until its owner has followed that. A request
// with another address than the browser's last one is a new visitor's, who sees none of the earlier requests.

import { Field } from "../components/forms/field.js";
import { connection } from "../lib/api/connection.js";
import { useAction } from "../lib/hooks.js";
import { html, useEffect, useLayoutEffect, useState } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { refusalText } from "../widget/chat.js";
import { AttachButton, Tray } from "../widget/extras/files/tray.js";
import { startUpload, takeFiles } from "../widget/extras/files/uploads.js";
import { giveAddress } from "../widget/history/email.js";
import { t as historyText } from "../widget/history/messages.js";
import { t as widgetText } from "../widget/messages.js";
import { Problem, icon } from "../widget/parts.js";
import { OwnFields, keep, resume } from "../widget/pre-chat/fields.js";
import { t } from "./messages.js";
import { Thread } from "./requests.js";

/** @typedef {import("../widget/session.js").Session} Session */

/** How long a request waits to learn the browser's last address. */
const EMAIL_PATIENCE_MS = 5_000;
/** A browser accepts a domain without a dot, which no mail reaches. */
const ADDRESS_PATTERN = ".+@.+\\..+";

/** Returns true if the browser's visitor has given another address. @param {Session} session @param {string} address */
async function isSomeoneElse(session, address) {
  let known = session.entered.peek().email;
  if (!known && connection.token) {
    const options = { signal: session.signal, patienceMs: EMAIL_PATIENCE_MS };
    known = (await connection.call("TicketService/GetMyEmail", {}, options).catch(() => undefined))?.email?.address;
  }
  return !!known && known.toLowerCase() !== address.toLowerCase();
}

/**
 * Stores the draft's files again, because they belong to the previous visitor. Returns false if some are lost, as
 * those from before a reload are.
 * @param {Session} session
 */
async function uploadAgain(session) {
  const files = session.files.peek();
  const uploads = files.flatMap(({ upload }) => (upload ? [{ ...upload, stop: new AbortController() }] : []));
  for (const { upload } of files) upload?.stop.abort();
  session.files.value = uploads.map((upload) => ({ upload }));
  for (const upload of uploads) await startUpload(session, upload);
  return session.files.peek().filter(({ attachment }) => attachment).length === files.length;
}

/** @param {{session: Session, isSignedIn: boolean, onSent: (address: string) => void}} props */
function Form({ session, isSignedIn, onSent }) {
  const { draft, needsForm, outbox } = session;
  const action = useAction();
  const [hasLostFiles, setLostFiles] = useState(false);
  const unsent = outbox.entries.value.find((entry) => !entry.isStored);
  const refusal = outbox.refusal.value;
  /** @param {HTMLFormElement} form */
  async function send(form) {
    const address = String(new FormData(form).get("email")).trim();
    const isNewVisitor = !isSignedIn && (await isSomeoneElse(session, address));
    if (isNewVisitor) session.forgetVisitor();
    keep(session, form);

    const hasFiles = !isNewVisitor || (await uploadAgain(session));
    setLostFiles(!hasFiles);
    const attachments = hasFiles && takeFiles(session);
    if (!attachments) return;

    const text = draft.peek().trim();
    draft.value = "";
    outbox.add(text, attachments, { ...session.introduction(), asynchronous: true, skipBot: true });
    onSent(address);
  }
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const form = event.currentTarget;
    if (unsent) {
      if (needsForm.peek()) keep(session, form);
      resume(session);
    } else if (draft.peek().trim()) void action.run(() => send(form));
    else form.querySelector("textarea")?.focus();
  }
  const isBusy = action.busy || (!!unsent && !outbox.hasFailed.value && !needsForm.value);
  // The browser may be shared, so the form names only a person who has signed in or whose request is on its way.
  const isKnown = isSignedIn || !!unsent;
  return html`<form class="widget box stack contact-form" onSubmit=${submit}>
    ${
      !isSignedIn &&
      html`<${Field} label=${widgetText("name")} name="name" defaultValue=${isKnown ? session.name : ""} readonly=${!!unsent} required maxlength="100"
        autocomplete="name" dir="auto" />`
    }
    <${Field} label=${widgetText("email")} name="email" type="email" defaultValue=${isKnown ? session.email : ""} readonly=${!!unsent} required
      maxlength=${LIMITS["widget.VisitorDetails.email.bytes"]} pattern=${ADDRESS_PATTERN} title=${historyText("emailInvalid")} autocomplete="email" dir="ltr" />
    <${Field} as="textarea" label=${t("question")} rows="7" required dir="auto" readonly=${!!unsent} value=${unsent?.text ?? draft.value}
      onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => (draft.value = event.currentTarget.value)} />
    <${Tray} session=${session} />
    <div><${AttachButton} session=${session} /></div>
    ${hasLostFiles && html`<${Problem} text=${t("attachAgain")} />`}
    ${needsForm.value && html`<${Problem} text=${widgetText("formNeeded")} />`}
    <${OwnFields} />
    ${refusal && html`<${Problem} text=${refusalText(refusal)} />`}
    ${unsent && outbox.hasFailed.value && html`<${Problem} text=${widgetText("failed")} />`}
    <div><button class="btn primary big" aria-busy=${isBusy}>${isBusy ? widgetText("sending") : t("send")}</button></div>
  </form>`;
}

/**
 * A customer has one open conversation at a time, so an open one replaces the form. A visitor with an address gets
 * the form anyway, because the next person at the browser may have another.
 * @param {{session: Session, isSignedIn: boolean}} props
 */
export function Contact({ session, isSignedIn }) {
  const { conversation, outbox } = session;
  const [address, setAddress] = useState(() => (outbox.entries.peek().length > 0 ? session.email : ""));
  const [isAddressInvalid, setAddressInvalid] = useState(false);
  const [wasOpen, setWasOpen] = useState(false);
  const entries = outbox.entries.value;
  const isOpen =
    !conversation.hasEnded.value && (entries.some((entry) => entry.isStored) || !!conversation.summary.value);
  const isSent = !!address && !outbox.refusal.value && entries.every((entry) => entry.isStored);
  const isShown = isOpen && (address ? isSent : isSignedIn || !session.entered.value.email);
  // The answer and the survey stay in view when the conversation ends.
  useLayoutEffect(() => {
    if (isShown) setWasOpen(true);
  }, [isShown]);
  useEffect(() => {
    if (!wasOpen || !address) return;
    const given = giveAddress(session, { conversationId: conversation.id.peek() }, address);
    given.catch((error) => setAddressInvalid(error.reason === "FIELD_INVALID"));
  }, [wasOpen, address]);
  function restart() {
    setAddress("");
    setAddressInvalid(false);
    setWasOpen(false);
  }
  if (!isShown && !wasOpen) return html`<${Form} session=${session} isSignedIn=${isSignedIn} onSent=${setAddress} />`;
  return html`${isOpen && html`<p class="banner ok" role="status">${icon("circle-check")}${t("received")}</p>`}
    ${isAddressInvalid && session.email === address && html`<${Problem} text=${historyText("emailInvalid")} />`}
    <${Thread} session=${session} onRestart=${restart} />`;
}
