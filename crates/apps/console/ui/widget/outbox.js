// The messages that this tab has not yet seen in the transcript. They survive a reload.
//
// Invariants: one message is in flight at a time, in the order of writing. Every attempt repeats the first one's
// request, unless that was refused, so a retry never creates a duplicate.

import { ApiError, toApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { batch, effect, signal, untracked } from "../lib/preact.js";
import { load, save } from "../lib/storage.js";
import { isFromCustomer } from "./conversation.js";

/**
 * The first attempt sets `conversationId`, or `ticketId` to continue a ticket, or `introduction` to open a conversation.
 * @typedef {{requestId: string, text: string, attachments?: api.Attachment[], sentMs: number, conversationId?: string,
 *   ticketId?: string, introduction?: {language: string, asynchronous?: boolean, skipBot?: boolean}, isStored?: boolean}} Entry
 */

/** The reasons for which a message was certainly not stored, and a retry would not help. */
const REFUSAL = /^(MESSAGE_|CONVERSATION_|QUEUE_|ACCOUNT_|FIELD_INVALID|NOT_FOUND|NOT_ALLOWED|WRONG_STATE)/;

export class Outbox {
  entries = signal(/** @type {Entry[]} */ ([]));
  /** True if sending has stopped without an answer. */
  hasFailed = signal(false);
  /** Why the last messages went back to the composer. */
  refusal = signal(/** @type {ApiError | undefined} */ (undefined));

  #key;
  #session;
  #signal;
  #isSending = false;

  /** @param {string} key @param {import("./session.js").Session} session @param {AbortSignal} signal Ends the session. */
  constructor(key, session, signal) {
    this.#key = `${key}.outbox`;
    this.#session = session;
    this.#signal = signal;
  }

  start() {
    const { conversation } = this.#session;
    this.entries.value = load(this.#key, [], "sessionStorage");
    const stops = [
      effect(() => {
        const unconfirmed = this.entries.value.filter((entry) => !entry.isStored);
        save(this.#key, unconfirmed.length > 0 ? unconfirmed : undefined, "sessionStorage");
      }),
      effect(() => {
        const shown = new Set(conversation.items.value.filter(isFromCustomer).map((item) => item.message?.requestId));
        const current = [conversation.id.value, conversation.ticketId.value];
        const isPending = (/** @type {Entry} */ entry) =>
          !shown.has(entry.requestId) &&
          (!entry.isStored || current.includes(entry.conversationId || entry.ticketId || ""));
        this.entries.value = this.entries.peek().filter(isPending);
      }),
      effect(() => void (connection.reconnecting.value || untracked(() => this.flush()))),
    ];
    this.#signal.addEventListener("abort", () => {
      for (const stop of stops) stop();
    });
  }

  /** With `introduction`, the message opens a conversation. @param {string} text @param {api.Attachment[]} attachments @param {Entry["introduction"]} [introduction] */
  add(text, attachments, introduction) {
    this.refusal.value = undefined;
    this.entries.value = [
      ...this.entries.peek(),
      { requestId: newId(), text, attachments, introduction, sentMs: Date.now() },
    ];
    void this.flush();
  }

  /** Sends every unconfirmed message, unless that is already happening. */
  async flush() {
    if (this.#isSending) return;
    this.#isSending = true;
    this.hasFailed.value = false;
    const next = () => this.entries.peek().find((entry) => !entry.isStored);
    try {
      for (let entry = next(); entry; entry = next()) await this.#send(entry);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // The messages wait here until the customer has agreed.
      if (error.metadata.field === "consent")
        this.hasFailed.value = !(await this.#session.askAgain().catch(() => false));
      else if (REFUSAL.test(error.reason) || error.metadata.budget) this.#returnToComposer(error);
      else this.hasFailed.value = true;
    } finally {
      this.#isSending = false;
    }
  }

  /** Makes one attempt, or chooses where the next one goes. @param {Entry} entry */
  async #send({ requestId, text, attachments, sentMs, conversationId, ticketId, introduction }) {
    const { conversation } = this.#session;
    await this.#session.authorize();
    const [id, currentTicketId] = [conversation.id.peek(), conversation.ticketId.peek()];
    if (!conversationId && !ticketId && !introduction) {
      if (currentTicketId && (!id || conversation.hasEnded.peek()))
        return this.#update(requestId, { ticketId: currentTicketId });
      return this.#update(requestId, id ? { conversationId: id } : { introduction: this.#session.introduction() });
    }
    const [message, options] = [{ requestId, text, attachments, sentMs }, { signal: this.#signal }];
    try {
      if (ticketId) {
        const reply = { requestId, text, ticketId, attachmentIds: attachments?.map((file) => file.id) };
        conversationId = (await connection.call("TicketService/ReplyToMyTicket", reply, options)).ticket
          ?.conversationId;
      } else if (introduction) {
        ({ conversationId } = await connection.call(
          "ConversationService/Open",
          { ...message, ...introduction, ...this.#session.consent() },
          options,
        ));
      } else await connection.call("ConversationService/Send", { ...message, conversationId }, options);
    } catch (error) {
      const { reason } = toApiError(error);
      // A queue that is closed, paused or full still takes a message that can wait.
      if (introduction && !introduction.asynchronous && reason.startsWith("QUEUE_"))
        return this.#update(requestId, { introduction: { ...introduction, asynchronous: true } });
      if (reason === "CONVERSATION_CLOSED" && conversationId === id && currentTicketId)
        return this.#update(requestId, { conversationId: "", ticketId: currentTicketId });
      throw error;
    }
    return batch(() => {
      this.#update(requestId, { conversationId, isStored: true });
      if (conversationId && (introduction || ticketId)) conversation.select(conversationId, ticketId);
    });
  }

  /** @param {string} requestId @param {Partial<Entry>} changes */
  #update(requestId, changes) {
    this.entries.value = this.entries
      .peek()
      .map((entry) => (entry.requestId === requestId ? { ...entry, ...changes } : entry));
  }

  /** Returns the later messages too, because they must not overtake the refused one. @param {ApiError} refusal */
  #returnToComposer(refusal) {
    const [{ draft, files }, entries] = [this.#session, this.entries.peek()];
    const unsent = entries.filter((entry) => !entry.isStored);
    batch(() => {
      draft.value = [...unsent.map((entry) => entry.text), draft.peek()].join("\n").trim();
      files.value = [
        ...unsent.flatMap((entry) => entry.attachments ?? []).map((attachment) => ({ attachment })),
        ...files.peek(),
      ];
      this.entries.value = entries.filter((entry) => entry.isStored);
      this.refusal.value = refusal;
    });
  }
}
