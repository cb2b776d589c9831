// The contact form, and the request that it has opened.
//
// Invariant: the address receives only the widget's confirmation link, until its owner has followed that.

import { Field } from "../components/field.js";
import { toApiError } from "../lib/connect.js";
import { connection, newId } from "../lib/connection.js";
import { useAction } from "../lib/hooks.js";
import { language } from "../lib/i18n.js";
import { html, useLayoutEffect, useState } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { refusalText } from "../widget/chat.js";
import { AttachButton, Tray } from "../widget/extras/tray.js";
import { takeFiles } from "../widget/extras/uploads.js";
import { t as historyText } from "../widget/history/messages.js";
import { t as widgetText } from "../widget/messages.js";
import { Problem, icon } from "../widget/parts.js";
import { OwnFields, keep } from "../widget/pre-chat/fields.js";
import { t } from "./messages.js";
import { Thread } from "./requests.js";

/** @typedef {import("../widget/session.js").Session} Session */

/** How long a request waits for its address to be stored. */
const EMAIL_PATIENCE_MS = 5_000;

/** Asks for answers by email. Resolves to the reason if that is refused. @param {Session} session */
async function askForEmail(session) {
  const request = { requestId: newId(), address: session.email, language: language.peek() };
  try {
    await session.authorize();
    await connection.call("TicketService/SetMyEmail", request, {
      signal: session.signal,
      patienceMs: EMAIL_PATIENCE_MS,
    });
    return "";
  } catch (error) {
    return toApiError(error).reason;
  }
}

/** @param {{session: Session, isSignedIn: boolean, emailRefusal: string, onEmailRefusal: (reason: string) => void}} props */
function Form({ session, isSignedIn, emailRefusal, onEmailRefusal }) {
  const { draft, outbox } = session;
  const action = useAction();
  const unsent = outbox.entries.value.find((entry) => !entry.isStored);
  const refusal = outbox.refusal.value;
  /** @param {HTMLFormElement} form */
  async function send(form) {
    keep(session, form);
    const reason = await askForEmail(session);
    onEmailRefusal(reason);
    // Only a mistake that the customer can correct holds the request back.
    if (reason === "FIELD_INVALID") return;
    const attachments = takeFiles(session);
    if (!attachments) return;
    const text = draft.peek().trim();
    draft.value = "";
    outbox.add(text, attachments, { ...session.introduction(), asynchronous: true, skipBot: true });
  }
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const form = event.currentTarget;
    if (unsent) void outbox.flush();
    else if (draft.peek().trim()) void action.run(() => send(form));
    else form.querySelector("textarea")?.focus();
  }
  const isBusy = action.busy || (!!unsent && !outbox.hasFailed.value);
  return html`<form class="widget box stack contact-form" onSubmit=${submit}>
    ${
      !isSignedIn &&
      html`<${Field} label=${widgetText("name")} name="name" defaultValue=${session.name} required maxlength="100" autocomplete="name" dir="auto" />`
    }
    <${Field} label=${widgetText("email")} name="email" type="email" defaultValue=${session.email} required maxlength=${LIMITS["widget.VisitorDetails.email.bytes"]}
      autocomplete="email" dir="ltr" error=${emailRefusal === "FIELD_INVALID" ? historyText("emailInvalid") : undefined} />
    <${Field} as="textarea" label=${t("question")} rows="7" required dir="auto" readonly=${!!unsent} value=${unsent?.text ?? draft.value}
      onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => (draft.value = event.currentTarget.value)} />
    <${Tray} session=${session} />
    <div><${AttachButton} session=${session} /></div>
    <${OwnFields} />
    ${refusal && html`<${Problem} text=${refusalText(refusal)} />`}
    ${unsent && outbox.hasFailed.value && html`<${Problem} text=${widgetText("failed")} />`}
    <div><button class="btn primary big" aria-busy=${isBusy}>${isBusy ? widgetText("sending") : t("send")}</button></div>
  </form>`;
}

/** A customer has one open conversation at a time, so an open one replaces the form. @param {{session: Session, isSignedIn: boolean}} props */
export function Contact({ session, isSignedIn }) {
  const { conversation, outbox } = session;
  const [emailRefusal, setEmailRefusal] = useState("");
  const [wasOpen, setWasOpen] = useState(false);
  const isJustSent = outbox.entries.value.some((entry) => entry.isStored);
  const isOpen = !conversation.hasEnded.value && (isJustSent || !!conversation.summary.value);
  // The answer and the survey stay in view when the conversation ends.
  useLayoutEffect(() => {
    if (isOpen) setWasOpen(true);
  }, [isOpen]);
  if (!isOpen && !wasOpen)
    return html`<${Form} session=${session} isSignedIn=${isSignedIn} emailRefusal=${emailRefusal} onEmailRefusal=${setEmailRefusal} />`;
  return html`${isOpen && html`<p class="banner ok" role="status">${icon("circle-check")}${t("received")}</p>`}
    ${emailRefusal === "RATE_LIMITED" && html`<${Problem} text=${historyText("emailLimit")} />`}
    <${Thread} session=${session} onRestart=${() => setWasOpen(false)} />`;
}
