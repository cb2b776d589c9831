// Replies and notes on their way to the cluster.
//
// Invariants: an entry is stored before it is sent and keeps its request ID, so neither a reload nor a failover loses
// or doubles it. A conversation's entries are sent one at a time, in order. A refused entry returns to the draft.

import { me } from "../app/session.js";
import { translationOf } from "../assist/options.js";
import { translateReply } from "../assist/translation.js";
import { errorText } from "../components/states.js";
import { toast } from "../components/toast.js";
import { ApiError } from "../lib/connect.js";
import { connection, newId } from "../lib/connection.js";
import { batch, effect, signal } from "../lib/preact.js";
import { load, save, storedKeys } from "../lib/storage.js";
import { openId } from "./alerts.js";
import { mentionedNames } from "./completion.js";
import { t } from "./messages.js";
import { draftFiles, saved, setDraft, setDraftFiles } from "./saved.js";
import { act, session } from "./session.js";
import { agent, findWork, missingCells, until } from "./store.js";
import { excerpt, stageOf } from "./work.js";

/** @typedef {import("./work.js").Work} Work */
/** @typedef {"reply" | "note"} Mode */
/**
 * @typedef {object} Entry
 * @property {string} requestId
 * @property {string} conversationId
 * @property {Int64} ownerEpoch
 * @property {Mode} mode
 * @property {string} text
 * @property {string} [language] The language into which a reply is translated before it is sent.
 * @property {api.Attachment[]} [files] They are already stored, so any site can accept the reply.
 * @property {number} sentMs Increases with each entry.
 * @property {number} after How many items, or notes, the conversation had when the entry was written.
 * @property {boolean} [isConfirmed] The cluster has stored it, but the stream may not have shown it yet.
 * @property {boolean} [isInherited] An earlier page left it behind.
 */

/** An older reply that an earlier page left behind returns to the draft, because it may no longer apply. */
const INHERITED_AGE_MAX_MS = 3 * 60_000;

const entries = signal(/** @type {Entry[]} */ ([]));
/** The conversations whose entries are being sent. @type {Set<string>} */
const sending = new Set();
/** Why text returned to a conversation's composer, by conversation ID. */
export const refusals = signal(/** @type {Record<string, {mode: Mode, text: string} | undefined>} */ ({}));

const prefix = () => `desk.${me().name}/outbox/`;
const unconfirmed = (/** @type {string} */ id) =>
  entries.value.filter((entry) => entry.conversationId === id && !entry.isConfirmed);

/** Notes have no request ID in the stream, so they are matched by author and text. @param {Entry} entry */
function isInTranscript({ conversationId, mode, after, requestId, text }) {
  const work = findWork(conversationId);
  return mode === "reply"
    ? work?.items.findLast(({ message }) => message?.requestId === requestId)
    : work?.notes.slice(after).some((note) => note.text === text && note.author?.name === me().agent);
}

/** Returns what the transcript should show as being sent. @param {string} id */
export function unsent(id) {
  const author = agent.value?.displayName || me().agent;
  const waiting = entries.value.filter((entry) => entry.conversationId === id && !isInTranscript(entry));
  return waiting.map(({ requestId, text, files, mode }) => ({
    requestId,
    text,
    files,
    author,
    isNote: mode === "note",
  }));
}

/**
 * Sets or clears the problem that a conversation's composer shows.
 * @param {string} id @param {{mode: Mode, text: string}} [refusal]
 */
export function setRefusal(id, refusal) {
  if (refusal !== refusals.value[id]) refusals.value = { ...refusals.value, [id]: refusal };
}

/** @param {Work} work @param {Mode} mode @param {string} text @param {api.Attachment[]} [files] */
export function enqueue({ id, summary, items, notes }, mode, text, requestId = newId(), files = []) {
  const sentMs = Math.max(Date.now(), (entries.value.at(-1)?.sentMs ?? 0) + 1);
  const after = (mode === "reply" ? items : notes).length;
  const language = mode === "reply" && text ? translationOf(id)?.customer : undefined;
  const entry = {
    requestId,
    conversationId: id,
    ownerEpoch: summary.ownerEpoch,
    mode,
    text,
    language,
    files,
    sentMs,
    after,
  };
  save(prefix() + entry.requestId, entry);
  entries.value = [...entries.value, entry];
  void flush(id);
}

/** Waits until a conversation's entries are stored, so that a transfer or a close cannot overtake them. @param {string} id */
export async function drained(id) {
  const before = refusals.peek()[id];
  if (!(await until(() => unconfirmed(id).length === 0, 20_000))) throw new ApiError({ message: t("stillSending") });
  const refusal = refusals.peek()[id];
  if (refusal && refusal !== before) throw new ApiError({ message: refusal.text });
}

/** Notifies the colleagues that a note mentions. @param {Entry} entry */
async function notifyMentioned({ requestId, conversationId, text }) {
  const found = await Promise.all(
    mentionedNames(text).map(async (query) => {
      const { colleagues } = await connection.call("DeskService/GetDirectory", { query });
      return colleagues.filter(({ user }) => user.toLowerCase() === query).map(({ user }) => user);
    }),
  );
  const request = { requestId: `${requestId}-m`, conversationId, users: found.flat(), text: excerpt(text, 512) };
  if (request.users.length > 0) await connection.call("DeskService/MentionColleagues", request);
}

/** @param {Entry} entry */
async function deliver(entry) {
  const { requestId, conversationId, ownerEpoch, text, sentMs, files: attachments } = entry;
  if (entry.isInherited && entry.mode === "reply" && Date.now() - sentMs > INHERITED_AGE_MAX_MS) {
    // The snapshot shows whether it arrived after all.
    if ((await until(() => missingCells.value)) && isInTranscript(entry)) return;
    throw new ApiError({ message: t("tooOld") });
  }
  const request = { requestId, conversationId, ownerEpoch, text };
  if (entry.language)
    request.text = await translateReply({ requestId, conversationId, text, language: entry.language });
  if (entry.mode === "reply")
    return void (await act("AgentService/Reply", { ...request, sentMs, attachments }, { patienceMs: Infinity }));
  await act("AgentService/AddNote", request, { patienceMs: Infinity });
  await notifyMentioned(entry).catch((error) => toast(t("mentionFailed", { reason: errorText(error) }), "bad"));
}

/**
 * Returns a refused entry to the draft, with the later ones that may depend on it.
 * @param {Entry} refused @param {ApiError} error
 */
function giveBack({ conversationId: id, mode }, error) {
  const returned = unconfirmed(id).filter((entry) => entry.mode === mode);
  for (const entry of returned) save(prefix() + entry.requestId, undefined);
  const missing = returned.filter((entry) => !isInTranscript(entry));
  const [texts, files] = [missing.map((entry) => entry.text), missing.flatMap((entry) => entry.files ?? [])];
  const work = findWork(id);
  const isHeld = error.reason === "WRONG_STATE" && work && stageOf(work) === "onHold";
  const text = t("notSent", { reason: isHeld ? t("resumeFirst") : errorText(error) });
  batch(() => {
    entries.value = entries.value.filter((entry) => !returned.includes(entry));
    if (texts.length === 0) return;
    setDraft(id, mode, [...texts, saved(id, mode)].filter(Boolean).join("\n"));
    if (files.length > 0) setDraftFiles(id, [...files, ...draftFiles(id)]);
    setRefusal(id, { mode, text });
    if (!work || openId() !== id)
      toast(`${text} “${excerpt([...texts, ...files.map(({ name }) => name)].join(" ").trim(), 200)}”`, "bad");
  });
}

/** @param {string} id */
async function flush(id) {
  if (sending.has(id)) return;
  sending.add(id);
  for (let entry = unconfirmed(id)[0]; entry; entry = unconfirmed(id)[0]) {
    const sent = entry;
    await deliver(sent).then(
      () => {
        save(prefix() + sent.requestId, undefined);
        entries.value = entries.value.map((other) => (other === sent ? { ...sent, isConfirmed: true } : other));
      },
      (error) => giveBack(sent, error),
    );
  }
  sending.delete(id);
}

/** Sends what an earlier page left behind, once there is a session. Another tab may send it too, which is harmless. */
export function startOutbox() {
  const stored = storedKeys(prefix()).flatMap((key) => load(key, /** @type {Entry | never[]} */ ([])));
  entries.value = stored.sort((a, b) => a.sentMs - b.sentMs).map((entry) => ({ ...entry, isInherited: true }));
  effect(() => {
    if (session.value !== "0")
      queueMicrotask(() => {
        for (const entry of entries.value) flush(entry.conversationId);
      });
  });
  effect(() => {
    const isAwaited = (/** @type {Entry} */ entry) => {
      const work = findWork(entry.conversationId);
      return work && stageOf(work) !== "removed" && !isInTranscript(entry);
    };
    const kept = entries.value.filter((entry) => !entry.isConfirmed || isAwaited(entry));
    if (kept.length < entries.value.length) entries.value = kept;
  });
}
