// The fields of the pre-chat form. It loads only for a widget that has one.

import { Checkbox, Field } from "../../components/forms/field.js";
import { language, stripBidiControls } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { t } from "../messages.js";
import { catchFocus, widget } from "../parts.js";

/** @typedef {import("../session.js").Session} Session */

/** The attributes of a text that must not be blank. */
const NOT_BLANK = { required: true, pattern: ".*\\S.*" };

/** Returns the company's translation of one of the form's texts, or the original. @param {string} text */
function translated(text) {
  const translations = widget.value?.appearance?.texts[language.value]?.translations ?? {};
  return (Object.hasOwn(translations, text) && translations[text]) || text;
}

/** @param {string} text */
const shown = (text) => stripBidiControls(translated(text));

/** @param {{question: widget.PreChatField, answer?: string}} props */
function Question({ question: { label, kind, required, choices }, answer }) {
  const control = {
    label: required ? shown(label) : t("optional", { label: shown(label) }),
    name: `answer ${label}`,
    required,
  };
  if (kind === "PRE_CHAT_FIELD_KIND_CHECKBOX")
    return html`<${Checkbox} ...${control} value="true" defaultChecked=${answer === "true"} />`;
  if (kind === "PRE_CHAT_FIELD_KIND_NUMBER")
    return html`<${Field} ...${control} type="number" step="any" defaultValue=${answer} />`;
  if (kind !== "PRE_CHAT_FIELD_KIND_CHOICE")
    return html`<${Field} ...${control} ...${required ? NOT_BLANK : {}} maxlength="250" autocomplete="off" dir="auto" defaultValue=${answer} />`;
  return html`<${Field} as="select" ...${control}>
    <option value="" />${choices.map((choice) => html`<option key=${choice} value=${choice} defaultSelected=${choice === answer}>${shown(choice)}</option>`)}
  <//>`;
}

/** Asks for the name and the address only if they are not known yet. @param {{session: Session}} props */
export function Fields({ session }) {
  const { askName, askEmail } = widget.value?.appearance ?? {};
  return html`
    ${askName && !session.name && html`<${Field} label=${t("name")} name="name" ...${NOT_BLANK} maxlength="100" autocomplete="name" dir="auto" />`}
    ${askEmail && !session.email && html`<${Field} label=${t("email")} name="email" type="email" required maxlength="254" autocomplete="email" dir="ltr" />`}
    <${OwnFields} />`;
}

/**
 * The company's questions, its consent box and the link to its privacy policy. A box whose text changes is cleared.
 * @param {{answers?: Input<widget.PreChatAnswer>[]}} props
 */
export function OwnFields({ answers = [] }) {
  const { fields = [], consent, privacyUrl } = widget.value?.appearance ?? {};
  return html`
    ${fields.map((question) => html`<${Question} key=${question.label} question=${question} answer=${answers.find(({ label }) => label === question.label)?.value} />`)}
    ${consent && html`<${Checkbox} key=${consent} label=${shown(consent)} name="consent" required />`}
    ${privacyUrl && html`<p class="sm"><a class="link" href=${privacyUrl} target="_blank" rel="noopener noreferrer">${t("privacy")}</a></p>`}`;
}

/** Returns true if the company has questions or a consent box, which apply to each new conversation. */
export const hasOwnFields = () => !!(widget.value?.appearance?.fields[0] || widget.value?.appearance?.consent);

/** Returns true if a new conversation must begin with the form. @param {Session} session */
export const isDue = (session) => hasOwnFields() && !session.entered.value.form;

/** Keeps what was entered until a conversation has been opened. @param {Session} session @param {HTMLFormElement} element */
export function keep(session, element) {
  const values = new FormData(element);
  const read = (/** @type {string} */ name) =>
    String(values.get(name) ?? "")
      .replace(/\p{Cc}/gu, " ")
      .trim();
  const { fields = [], consent = "" } = widget.peek()?.appearance ?? {};
  const answers = fields.map(({ label }) => ({ label, value: read(`answer ${label}`) }));
  const earlier = session.entered.peek();
  session.entered.value = {
    name: read("name") || earlier.name,
    email: read("email") || earlier.email,
    form: hasOwnFields() ? { answers, consent: translated(consent) } : undefined,
  };
}

/** Goes on with what has waited for the form: the unsent messages, or the answers of an open conversation. @param {Session} session */
export function resume(session) {
  const { conversation, needsForm, outbox } = session;
  needsForm.value = false;
  if (outbox.entries.peek().some((entry) => entry.introduction && !entry.isStored)) void outbox.flush();
  else if (conversation.id.peek()) session.describe().catch(() => {});
}

/** Shows the form again after the server has asked for it, with the earlier answers. @param {{session: Session}} props */
export function Again({ session }) {
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    keep(session, event.currentTarget);
    resume(session);
  }
  const first = (/** @type {HTMLElement | null} */ form) => catchFocus(form?.querySelector("input, select") ?? null);
  return html`<form class="box lift stack" ref=${first} onSubmit=${submit}>
    <p role="alert">${t("formNeeded")}</p>
    <${OwnFields} answers=${session.entered.peek().form?.answers} />
    <button class="btn primary big">${t("continue")}</button>
  </form>`;
}
