// Live translation: the transcript with both languages, the switch above the composer, and translated replies.

import { Checkbox } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { errorText } from "../components/states.js";
import { languageName } from "../inbox/conversation/summary.js";
import { useReads } from "../inbox/thread/reads.js";
import { ApiError } from "../lib/api/connect.js";
import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { language } from "../lib/i18n.js";
import { html, useEffect, useMemo, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { MODEL_CALL, optionsOf, setTranslation, subjectOf, translationOf } from "./options.js";

/** How many of the latest messages are translated when an agent joins. */
const MESSAGES_MAX = 30;

/** Returns the translation of a reply. In a conversation, the cluster has then stored its original. @param {Input<assist.TranslateReplyRequest> & { requestId: string }} request */
export async function translateReply(request) {
  const { translation } = await connection.call("AssistService/TranslateReply", request, MODEL_CALL).catch((error) => {
    throw new ApiError({ message: t("replyFailed", { reason: errorText(error) }) });
  });
  return translation?.text ?? "";
}

/** @param {typeof connection.call} read @param {string} conversationId @param {AbortSignal} signal */
async function loadStored(read, conversationId, signal) {
  const load = (/** @type {string} */ pageToken) =>
    read("AssistService/ListTranslations", { conversationId, pageToken }, { signal });
  let page = await load("");
  const { enabled } = page;
  const translations = [...page.translations];
  while (page.nextPageToken) {
    page = await load(page.nextPageToken);
    translations.push(...page.translations);
  }
  return { translations, enabled };
}

/**
 * Returns what staff read instead of each message, by sequence number. What an agent typed is shown only with the
 * message that has exactly its translation.
 * @param {api.TranscriptItem[]} items @param {assist.Translation[]} translations Later ones take precedence.
 */
function readingsOf(items, translations) {
  const byKey = new Map(
    translations.map((translation) => [
      translation.messageId ? `reply ${translation.messageId}` : translation.sequence,
      translation,
    ]),
  );
  /** @type {Map<Int64, import("../components/transcript/transcript-rows.js").Reading>} */
  const readings = new Map();
  for (const { sequence, message } of byKey.size > 0 ? items : []) {
    const [translated, reply] = [
      byKey.get(sequence),
      message?.author?.kind === "KIND_AGENT" && byKey.get(`reply ${message.requestId}`),
    ];
    if (translated)
      readings.set(sequence, { text: translated.text, lang: translated.language, caption: t("original") });
    else if (reply && reply.text === message?.text)
      readings.set(sequence, { text: reply.original, lang: "", caption: t("sentAs") });
  }
  return readings;
}

/** Loads the stored translations, and again after each new item while translation is enabled. @param {string} conversationId @param {api.TranscriptItem[]} items */
function useStored(conversationId, items) {
  const { read } = useReads();
  const query = useQuery(
    async (signal) => (conversationId ? loadStored(read, conversationId, signal) : undefined),
    [conversationId],
  );
  const count = useRef(items.length);
  useEffect(() => {
    if (count.current === items.length || query.data?.enabled === false) return;
    count.current = items.length;
    query.reload();
  }, [items.length]);
  return query;
}

/** Returns the translations that a conversation's agents saw, and what they typed. @param {import("../inbox/conversation/watch.js").Watched} [watched] */
export function useStoredReadings(watched) {
  const items = watched?.items ?? [];
  const translations = useStored(watched && items.length > 0 ? watched.id : "", items).data?.translations;
  return useMemo(() => readingsOf(items, translations ?? []), [watched?.items, translations, language.value]);
}

/**
 * Translates the latest messages one at a time, newest first. A failure pauses this until the next message or `retry`.
 * @param {string} id A conversation's, or a ticket's if the items stand for its entries. @param {api.TranscriptItem[]} items
 * @param {assist.Translation[] | undefined} stored @param {string | undefined} into
 */
function useLiveTranslation(id, items, stored, into) {
  const [added, setAdded] = useState(/** @type {assist.Translation[]} */ ([]));
  /** The messages that are too long to translate. */
  const [skipped, setSkipped] = useState(/** @type {Int64[]} */ ([]));
  const [failure, setFailure] = useState(/** @type {{error: ApiError, count: number} | undefined} */ (undefined));
  const [isBusy, setBusy] = useState(false);
  // A message can have translations in several languages. The agent's goes last, so that it takes precedence.
  const all = useMemo(
    () => [...(stored ?? []), ...added].sort((a, b) => Number(a.language === into) - Number(b.language === into)),
    [stored, added, into],
  );
  const error = into && failure?.count === items.length ? failure.error : undefined;
  const isWanted = (/** @type {api.TranscriptItem} */ { sequence, message }) =>
    (message?.author?.kind === "KIND_CUSTOMER" || message?.author?.kind === "KIND_BOT") &&
    message.text.trim() &&
    !skipped.includes(sequence) &&
    !all.some((known) => known.sequence === sequence && known.language === into);
  const sequence =
    into && stored && !error && !isBusy ? items.slice(-MESSAGES_MAX).findLast(isWanted)?.sequence : undefined;
  useEffect(() => {
    if (!sequence) return;
    setBusy(true);
    connection
      .call("AssistService/TranslateMessage", { ...subjectOf(id), sequence, language: into }, MODEL_CALL)
      .then(
        ({ translation }) => setAdded((old) => old.concat(translation ?? [])),
        (error) =>
          error.reason === "MESSAGE_TOO_LARGE"
            ? setSkipped((old) => [...old, sequence])
            : setFailure({ error, count: items.length }),
      )
      .finally(() => setBusy(false));
  }, [sequence, into]);
  return { all, isBusy, error, hasSkipped: skipped.length > 0, retry: () => setFailure(undefined) };
}

/** @param {{id: string, live: ReturnType<typeof useLiveTranslation>}} props */
function TranslationBar({ id, live }) {
  const [options, active] = [optionsOf(id), translationOf(id)];
  if (!active && !options?.features?.translation) {
    return options?.needsTranslation
      ? html`<p class="translation-bar toned warn" role="status">${icon("languages")}${t("unavailable")}</p>`
      : null;
  }
  const staff = options?.staffLanguage || active?.staff || language.value;
  const tags = [...new Set([options?.customerLanguage, ...(options?.languages ?? []), active?.customer])].flatMap(
    (tag) => tag || [],
  );
  const turnOn = (customer = options?.customerLanguage || tags.find((tag) => !staff.startsWith(tag)) || staff) =>
    setTranslation(id, { staff, customer });
  const problem = live.error
    ? t("messagesFailed", { reason: errorText(live.error) })
    : active && live.hasSkipped
      ? t("tooLong")
      : "";
  return html`<div class="translation-bar" role="group" aria-label=${t("translation")}>
    ${icon("languages")}
    <${Checkbox} label=${t("translate")} checked=${!!active} onChange=${() => (active ? setTranslation(id, "off") : turnOn())} />
    ${
      active &&
      html`<label class="row muted">${t("repliesIn")}<span class="input">
        <select value=${active.customer} onChange=${(/** @type {{currentTarget: HTMLSelectElement}} */ event) => turnOn(event.currentTarget.value)}>
          ${tags.map((tag) => html`<option key=${tag} value=${tag}>${languageName(tag)}</option>`)}
        </select>
      </span></label>`
    }
    ${live.isBusy && html`<span class="muted">${t("translating")}</span>`}
    ${
      problem &&
      html`<p class="problem wrap toned bad" role="alert">${problem}${" "}
        ${live.error && html`<button type="button" class="btn small" onClick=${live.retry}>${t("retry")}</button>`}
      </p>`
    }
  </div>`;
}

/** @type {assist.Translation[]} */
const NOT_STORED = [];

/**
 * Returns a ticket's messages outside the agent's conversation, as items to translate. Replies are among them, because
 * they are in the customer's language too.
 * @param {tickets.TicketEntry[]} entries @param {string} conversationId Empty if there is none.
 */
function earlierItems(entries, conversationId) {
  const earlier = entries.filter(
    (entry) =>
      entry.kind === "ENTRY_KIND_COMMENT" &&
      (entry.actorKind === "ACTOR_KIND_CUSTOMER" || entry.actorKind === "ACTOR_KIND_STAFF") &&
      entry.public &&
      !entry.copiedFrom &&
      (!conversationId || entry.conversationId !== conversationId),
  );
  return earlier.map(
    ({ sequence, text }) =>
      /** @type {api.TranscriptItem} */ ({
        sequence: String(sequence),
        message: { author: { kind: "KIND_CUSTOMER" }, text },
      }),
  );
}

/**
 * Returns what the agent reads instead of the messages of their own conversation and of its ticket's earlier entries,
 * and the translation switch while they can reply. Use one component instance per conversation or ticket.
 * @param {string} id Empty if there is no conversation. @param {api.TranscriptItem[]} items
 * @param {{isOpen: boolean, canReply: boolean}} state
 * @param {{ticket?: tickets.Ticket, entries: tickets.TicketEntry[]}} [page]
 */
export function useTranslation(id, items, { isOpen, canReply }, page) {
  const { data, error } = useStored(id, items);
  const stored = useMemo(() => data?.translations ?? (error && []), [data, error]);
  const ticketId = page?.ticket?.ticketId ?? "";
  const into = canReply ? translationOf(id || ticketId)?.staff : undefined;
  const live = useLiveTranslation(id, items, stored, isOpen ? into : undefined);
  const readings = useMemo(() => readingsOf(items, live.all), [items, live.all, language.value]);
  const entries = useMemo(() => earlierItems(page?.entries ?? [], id), [page?.entries, id]);
  const earlier = useLiveTranslation(ticketId, entries, NOT_STORED, into);
  const entryReadings = useMemo(() => readingsOf(entries, earlier.all), [entries, earlier.all, language.value]);
  const shown = isOpen && (live.error || !earlier.error) ? live : earlier;
  return { readings, entryReadings, bar: canReply && html`<${TranslationBar} id=${id || ticketId} live=${shown} />` };
}
