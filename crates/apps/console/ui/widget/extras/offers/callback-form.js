// The form that asks for a phone call.

import { Field } from "../../../components/forms/field.js";
import { connection, newId } from "../../../lib/api/connection.js";
import { useAction } from "../../../lib/hooks.js";
import { batch, html, useLayoutEffect, useRef } from "../../../lib/preact.js";
import { Problem } from "../../parts.js";
import { t } from "../messages.js";

/** @typedef {import("../../session.js").Session} Session */

/** @type {Record<string, Parameters<typeof t>[0]>} */
const PROBLEMS = {
  RATE_LIMITED: "callbackLimit",
  RESOURCE_EXHAUSTED: "callbackLimit",
  NOT_ALLOWED: "callbackWithdrawn",
  CONVERSATION_CLOSED: "callbackEnded",
};

/** Removes a number's punctuation, and accepts `00` and full-width digits. @param {string} text */
const internationalNumber = (text) =>
  text
    .normalize("NFKC")
    .replace(/\(0\)|[\s\p{Cf}()./-]/gu, "")
    .replace(/^00/, "+");

/** Shows the conversation that a request has opened. Its first message has replaced the draft. @param {Session} session @param {string} id */
function showOpened({ conversation, draft, outbox }, id) {
  batch(() => {
    conversation.select(id);
    [draft.value, outbox.refusal.value] = ["", undefined];
  });
}

/** @param {{session: Session, conversationId: string, onDone: () => void, onCancel: () => void}} props */
export function CallbackForm({ session, conversationId, onDone, onCancel }) {
  const action = useAction();
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  /** Submitting the same values again completes the earlier request. */
  const attempt = useRef({ content: "", requestId: "" });
  useLayoutEffect(() => {
    form.current?.querySelector("input")?.focus();
    form.current?.scrollIntoView({ block: "nearest" });
  }, []);

  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    const values = new FormData(event.currentTarget);
    const value = (/** @type {string} */ name) => String(values.get(name) ?? "").trim();
    const { displayName, language } = session.introduction();
    const request = {
      conversationId,
      phone: internationalNumber(value("phone")),
      text: value("text"),
      displayName: displayName || value("name"),
      language,
      ...(conversationId ? {} : session.consent()),
    };
    const content = JSON.stringify(request);
    if (content !== attempt.current.content) attempt.current = { content, requestId: newId() };
    void action.run(async () => {
      const options = { signal: session.signal, patienceMs: 8_000 };
      const response = await connection
        .call("CallbackService/RequestCallback", { ...request, requestId: attempt.current.requestId }, options)
        .catch(async (error) => {
          // The callback's form can disappear while the customer is asked, and starts with the draft.
          if (error.metadata?.field === "consent") {
            session.draft.value = request.text;
            await session.askAgain();
          }
          throw error;
        });
      onDone();
      if (!conversationId) showOpened(session, response.conversationId);
    });
  }
  /** @param {KeyboardEvent} event */
  function cancelOnEscape(event) {
    if (event.key !== "Escape" || event.isComposing) return;
    event.stopPropagation();
    onCancel();
  }
  const isInvalid = action.error?.reason === "FIELD_INVALID" && action.error.metadata.field === "phone";
  return html`<form ref=${form} class="box lift stack" aria-labelledby="callback" onSubmit=${submit} onKeyDown=${cancelOnEscape}>
    <h2 id="callback">${t("phoneTitle")}</h2>
    <${Field} label=${t("phoneLabel")} name="phone" type="tel" autocomplete="tel" required maxlength="254" dir="ltr" hint=${t("phoneHint")}
      aria-invalid=${isInvalid ? "true" : undefined} />
    ${!conversationId && !session.name && html`<${Field} label=${t("name")} name="name" maxlength="40" autocomplete="name" dir="auto" />`}
    ${
      !conversationId &&
      html`<${Field} label=${t("question")} as="textarea" name="text" required rows="3" maxlength="10000" dir="auto"
        defaultValue=${session.draft.peek()} />`
    }
    ${action.error && html`<${Problem} text=${t(isInvalid ? "phoneInvalid" : (PROBLEMS[action.error.reason] ?? "actionFailed"))} />`}
    <div class="row">
      <button class="btn big grow primary" aria-busy=${action.busy}>${t("phoneSubmit")}</button>
      <button type="button" class="btn big ghost" onClick=${onCancel}>${t("cancel")}</button>
    </div>
  </form>`;
}
