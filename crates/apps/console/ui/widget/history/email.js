// The offers to receive a ticket's unread answers, or its transcript, by email.

import { Field } from "../../components/forms/field.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { language } from "../../lib/i18n.js";
import { html, signal, useEffect, useLayoutEffect, useRef, useState } from "../../lib/preact.js";
import { t as extras } from "../extras/messages.js";
import { extraIcon, useIsVisible } from "../extras/parts.js";
import { t as main } from "../messages.js";
import { Problem, widget } from "../parts.js";
import { t } from "./messages.js";

/** @typedef {import("../session.js").Session} Session */

/** How often the widget looks whether the link was followed. */
const CONFIRMATION_POLL_MS = 5_000;

/** Counts the addresses that this page has given. */
const changes = signal(0);

/** Leaves out a request's ticket while a node may not know the field. @template T @param {T} ticket */
const ifUpgraded = (ticket) => (widget.peek()?.upgraded ? ticket : {});

/**
 * Gives a request the address that its answers go to. Later requests from this browser start with it.
 * @param {Session} session @param {{ticketId: string} | {conversationId: string}} ticket @param {string} address
 */
export async function giveAddress(session, ticket, address) {
  const request = { requestId: newId(), address, language: language.peek(), ...ifUpgraded(ticket) };
  const { email } = await connection.call("TicketService/SetMyEmail", request, { signal: session.signal });
  if (address) session.entered.value = { ...session.entered.peek(), email: address };
  changes.value += 1;
  return email;
}

/** @param {import("../../lib/api/connect.js").ApiError} error */
function problemText({ reason }) {
  if (reason === "FIELD_INVALID") return t("emailInvalid");
  return reason === "RATE_LIMITED" ? t("emailLimit") : extras("actionFailed");
}

/** @param {{known: string, canRemove: boolean, onSave: (address: string) => Promise<void>, onCancel: () => void}} props */
function AddressForm({ known, canRemove, onSave, onCancel }) {
  const action = useAction();
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  useLayoutEffect(() => {
    form.current?.querySelector("input")?.focus();
    form.current?.scrollIntoView({ block: "nearest" });
  }, []);
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const address = String(new FormData(event.currentTarget).get("address"));
    void action.run(() => onSave(address));
  }
  /** @param {KeyboardEvent} event */
  function cancelOnEscape(event) {
    if (event.key !== "Escape" || event.isComposing) return;
    event.stopPropagation();
    onCancel();
  }
  return html`<form ref=${form} class="box lift stack" onSubmit=${submit} onKeyDown=${cancelOnEscape}>
    <${Field} label=${main("email")} name="address" type="email" autocomplete="email" required maxlength="254" dir="ltr"
      defaultValue=${known} hint=${t("emailHint")} />
    ${action.error && html`<${Problem} text=${problemText(action.error)} />`}
    <div class="row">
      <button class="btn big grow primary" aria-busy=${action.busy}>${t("sendLink")}</button>
      <button type="button" class="btn big ghost" onClick=${onCancel}>${extras("cancel")}</button>
    </div>
    ${canRemove && html`<button type="button" class="btn ghost" onClick=${() => action.run(() => onSave(""))}>${t("stopEmail")}</button>`}
  </form>`;
}

/** @param {{email: tickets.CustomerEmail, onChange: () => void}} props */
function AddressState({ email: { address, confirmed, linkWithheld, linkFailed }, onChange }) {
  const awaited = linkFailed ? "linkFailed" : linkWithheld ? "linkWithheld" : "linkSent";
  const text = confirmed ? "emailConfirmed" : awaited;
  return html`<div class="banner confirmation ${confirmed ? "ok" : "warn"}">
    ${extraIcon("mail")}<p class="grow wrap">${t(text, { address })}</p>
    <button type="button" class="btn small" onClick=${onChange}>${extras("change")}</button>
  </div>`;
}

/** Loads a ticket's address, and again until it is confirmed. @param {Session} session @param {string} ticketId */
function useEmail(session, ticketId) {
  const [email, setEmail] = useState(/** @type {tickets.CustomerEmail | undefined} */ (undefined));
  const isVisible = useIsVisible();
  const isAwaited = !!email?.address && !email.confirmed && isVisible;
  const { data, reload } = useQuery(
    async (signal) =>
      session.isResumed ? undefined : connection.call("TicketService/GetMyEmail", ifUpgraded({ ticketId }), { signal }),
    [],
    isAwaited ? CONFIRMATION_POLL_MS : 0,
  );
  useEffect(() => setEmail(data?.email), [data]);
  // The forms give their address after the conversation has opened.
  useEffect(reload, [changes.value, session.conversation.shared.value.isDescribed]);
  /** @param {string} address */
  const save = async (address) => setEmail(await giveAddress(session, { ticketId }, address));
  return { email, save };
}

/** Shows nothing if no mailbox can send. @param {{session: Session, ticket: tickets.CustomerTicket, offersTranscript: boolean}} props */
export function ByEmail({ session, ticket, offersTranscript }) {
  const { email, save } = useEmail(session, ticket.ticketId);
  const [purpose, setPurpose] = useState(/** @type {"" | "answers" | "transcript"} */ (""));
  const [hasAsked, setAsked] = useState(false);
  const action = useAction();
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  if (!email?.available) return null;

  /** The control that has the focus is about to disappear. @param {typeof purpose} next */
  function go(next) {
    root.current?.focus();
    setPurpose(next);
  }
  async function askForTranscript() {
    const request = { requestId: newId(), ticketId: ticket.ticketId };
    await connection.call("TicketService/EmailMyTranscript", request, { signal: session.signal });
    root.current?.focus();
    setAsked(true);
  }
  /** @param {string} address */
  async function finish(address) {
    await save(address);
    if (!address) setAsked(false);
    else if (purpose === "transcript") await askForTranscript();
    go("");
  }
  if (purpose) {
    return html`<div ref=${root} class="stack by-email" tabindex="-1">
      <${AddressForm} known=${email.address || session.email} canRemove=${!!email.address} onSave=${finish} onCancel=${() => go("")} />
    </div>`;
  }
  const awaitsAnswer = ticket.inWidget && ticket.status !== "TICKET_STATUS_RESOLVED";
  const hasTriedLink = !email.confirmed && (email.linkFailed || !email.linkWithheld);
  const showsAddress = !!email.address && (awaitsAnswer || (hasAsked && hasTriedLink));
  const onTranscript = () => (email.address && !email.linkWithheld ? action.run(askForTranscript) : go("transcript"));
  const transcriptState = email.confirmed ? "transcriptSent" : email.linkWithheld ? "emailLimit" : "transcriptWaits";
  return html`<div ref=${root} class="stack by-email" tabindex="-1">
    <div class="stack" aria-live="polite">
      ${showsAddress && html`<${AddressState} email=${email} onChange=${() => go("answers")} />`}
      ${hasAsked && !email.linkFailed && html`<p class="event wrap">${t(transcriptState, { address: email.address })}</p>`}
    </div>
    ${awaitsAnswer && !email.address && html`<button type="button" class="btn" onClick=${() => go("answers")}>${extraIcon("mail")}${t("offerEmail")}</button>`}
    ${offersTranscript && !hasAsked && html`<button type="button" class="btn ghost" aria-busy=${action.busy} onClick=${onTranscript}>${t("offerTranscript")}</button>`}
    ${action.error && !hasAsked && html`<${Problem} text=${problemText(action.error)} />`}
  </div>`;
}
