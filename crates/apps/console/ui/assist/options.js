// What the agent can use in each conversation, and whether its replies are translated.

import { useRead } from "../inbox/thread/reads.js";
import { saved, setSaved } from "../inbox/thread/saved.js";
import { language } from "../lib/i18n.js";
import { signal, useEffect } from "../lib/preact.js";

/** The languages of a conversation that is being translated. @typedef {{staff: string, customer: string}} Languages */

/** A model may take 9 s, which is longer than other calls. */
export const MODEL_CALL = { timeoutMs: 15_000 };
const RETRY_MS = 10_000;

/** The options of the open conversation, once they are loaded. */
const current = signal(/** @type {{id: string, options: assist.GetAssistOptionsResponse} | undefined} */ (undefined));

/** Names a ticket or a conversation in a request. @param {string} id */
export const subjectOf = (id) => (id.startsWith("T") ? { ticketId: id } : { conversationId: id });

/** @param {string} id */
export function optionsOf(id) {
  return current.value?.id === id ? current.value.options : undefined;
}

/**
 * Returns the languages if the conversation is being translated. The choice is stored, so a reply is not sent
 * untranslated because the options are late or translation has become unavailable.
 * @param {string} id
 */
export function translationOf(id) {
  const choice = saved(id, "translation");
  return choice === "off" || !choice ? undefined : choice;
}

/** @param {string} id @param {Languages | "off"} choice */
export function setTranslation(id, choice) {
  setSaved(id, "translation", choice);
}

/** Loads the options of the open conversation or ticket, and turns translation on if the agent needs it. @param {string} id Empty if there is none. */
export function useOptions(id) {
  const request = { ...subjectOf(id), language: language.value };
  const { data, error, reload } = useRead("AssistService/GetAssistOptions", id ? request : undefined);
  useEffect(() => {
    const timer = error && setTimeout(reload, RETRY_MS);
    return () => clearTimeout(timer);
  }, [error]);
  useEffect(() => {
    if (!data) return;
    current.value = { id, options: data };
    const isNeeded = data.needsTranslation && data.features?.translation && !saved(id, "translation");
    if (isNeeded) setTranslation(id, { staff: data.staffLanguage, customer: data.customerLanguage });
  }, [id, data]);
}
