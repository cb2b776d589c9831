// What replaces the composer once the agent can no longer write to the customer.

import { SummaryButton, appended } from "../../assist/drafts.js";
import { Field } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { ErrorBanner } from "../../components/states.js";
import { useAction } from "../../lib/hooks.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib/preact.js";
import { RESOLVED, dismiss, dispositionOf, finishWrapUp, focusRequest } from "./actions.js";
import { choiceLabel, settings } from "../catalog.js";
import { t } from "../messages.js";
import { refusalOf } from "../composer/sending/outbox.js";
import { draftFiles, saved, setSaved } from "../thread/saved.js";
import { endText, hasEnded, removalText, stageOf } from "./work.js";

/** @typedef {import("./work.js").Work} Work */

/** The longest summary that fits in 4 KiB in any script. */
const SUMMARY_CHARACTERS_MAX = 1_300;

/** Shows the drafts, so that the agent can still copy them. @param {{id: string}} props */
function Leftovers({ id }) {
  const text = [saved(id, "reply"), ...draftFiles(id, "reply").map(({ name }) => name), saved(id, "note")]
    .filter((draft) => draft.trim())
    .join("\n");
  if (!text) return null;
  return html`<${Field} as="textarea" rows="2" readonly dir="auto" label=${t("unsentDraft")}
    value=${text} error=${refusalOf(id)?.text} />`;
}

/** Asks for the outcome, unless the agent has given it by resolving the conversation. @param {{id: string}} props */
function Outcome({ id }) {
  const [isChanging, setChanging] = useState(false);
  const group = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    if (isChanging) /** @type {HTMLElement | null | undefined} */ (group.current?.querySelector(":checked"))?.focus();
  }, [isChanging]);
  // An agent who has set another status has said that the request is not resolved.
  const isUnresolved = !["", "TICKET_STATUS_RESOLVED"].includes(saved(id, "chosenStatus"));
  const choices = (settings.value?.dispositions ?? []).filter(({ code }) => !(isUnresolved && code === RESOLVED));
  const chosen = choices.find(({ code }) => code === dispositionOf(id));
  if (chosen && !saved(id, "disposition") && !isChanging)
    return html`<p class="row">
      <span>${t("outcomeIs", { outcome: choiceLabel(chosen) })}</span>
      <button type="button" class="btn small ghost" onClick=${() => setChanging(true)}>${t("changeOutcome")}</button>
    </p>`;
  return html`<div ref=${group} class="choices" role="radiogroup" aria-label=${t("disposition")}>
    ${choices.map(
      (choice) => html`<label key=${choice.code} class="choice">
        <input type="radio" name="disposition" required=${saved(id, "summary").trim() !== ""} checked=${choice === chosen}
          onChange=${() => setSaved(id, "disposition", choice.code)} />
        <span class="clip">${choiceLabel(choice)}</span>
      </label>`,
    )}
  </div>`;
}

/** @param {{id: string}} props */
function OutcomeFields({ id }) {
  const summary = saved(id, "summary");
  if (!settings.value?.dispositions.length) return null;
  return html`<${Outcome} id=${id} />
    <${Field} as="textarea" rows="2" dir="auto" maxlength=${SUMMARY_CHARACTERS_MAX} label=${t("summary")} value=${summary}
      onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => setSaved(id, "summary", event.currentTarget.value)} />
    <${SummaryButton} id=${id}
      onText=${(/** @type {string} */ text) => setSaved(id, "summary", appended(saved(id, "summary"), text).slice(0, SUMMARY_CHARACTERS_MAX).toWellFormed())} />`;
}

/** It stays after the time for wrap-up has run out, until the agent saves or dismisses it. @param {{work: Work, hasComposer?: boolean}} props */
export function WrapUp({ work, hasComposer }) {
  const [action, form] = [useAction(), useRef(/** @type {HTMLFormElement | null} */ (null))];
  const [isOver, isEnded] = [stageOf(work) === "removed", hasEnded(work)];
  useLayoutEffect(() => {
    if (focusRequest.value?.id !== work.id) return;
    focusRequest.value = undefined;
    /** @type {HTMLElement | null | undefined} */ (
      form.current?.querySelector("input, textarea:not([readonly]), .primary")
    )?.focus();
  }, [focusRequest.value]);
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    void action.run(() => finishWrapUp(work));
  }
  return html`<form ref=${form} class="closing" aria-label=${t("wrapUp")} onSubmit=${submit}>
    <div role="status">
      <h3>${t("wrapUp")}</h3>
      <p class="muted sm">${isEnded ? endText(work) : t("wrapUpTransferred")} ${isOver && t("wrapUpOver")}</p>
    </div>
    ${isEnded && html`<${OutcomeFields} id=${work.id} />`}
    ${!hasComposer && html`<${Leftovers} id=${work.id} />`}
    <${ErrorBanner} error=${action.error} />
    <div class="row">
      ${isOver && html`<button type="button" class="btn" onClick=${() => dismiss(work.id)}>${t("dismiss")}</button>`}
      <button class="btn primary end" aria-busy=${action.busy}>${icon("check")}${t("finishWrapUp")}</button>
    </div>
  </form>`;
}

/** @param {{work: Work}} props */
export function Removed({ work }) {
  return html`<div class="closing">
    <div class="row">
      ${icon("info")}<p class="grow wrap" role="alert">${removalText(work, work.removal ?? "")}</p>
      <button type="button" class="btn" onClick=${() => dismiss(work.id)}>${t("dismiss")}</button>
    </div>
    <${Leftovers} id=${work.id} />
  </div>`;
}
