// A conversation from the customer's side.
//
// Invariant: the cursor moves when the application receives an item, so a reopened stream neither skips nor repeats one.

import type { CallOptions, Client, RequestOf } from "./client.js";
import type { api } from "./generated/api.js";
import { Serial } from "./serial.js";

const ENDED_STATES = new Set<api.ConversationState>(["CONVERSATION_STATE_WRAP_UP", "CONVERSATION_STATE_CLOSED", "CONVERSATION_STATE_ABANDONED"]);

/** A customer's conversation. Keep one loop reading it: without a stream, the customer counts as having left. */
export class Chat {
  readonly conversationId: string;
  /** The sequence number of the last transcript item that was read. */
  cursor: number;
  /** The state, queue position and estimated wait, as last read. */
  summary: api.CustomerConversationSummary | undefined;

  readonly #client: Client;
  readonly #writes = new Serial();

  /** @internal */
  constructor(client: Client, conversationId: string, cursor: number) {
    this.#client = client;
    this.conversationId = conversationId;
    this.cursor = cursor;
  }

  /** Sends a message, and resolves when it is durably stored. Messages are stored in the order of the calls. */
  send(message: string | Omit<RequestOf<"ConversationService/Send">, "conversationId">, options?: CallOptions): Promise<api.SendResponse> {
    const request = { ...(typeof message === "string" ? { text: message } : message), conversationId: this.conversationId };
    return this.#writes.run(() => this.#client.call("ConversationService/Send", request, options));
  }

  /** Closes the conversation, after any messages that are still being sent. */
  async close(): Promise<void> {
    await this.#writes.run(() => this.#client.call("ConversationService/Close", { conversationId: this.conversationId }));
  }

  /** Rates the conversation from 1 to 5. */
  async rate(score: number, comment = ""): Promise<void> {
    await this.#client.call("ConversationService/Rate", { conversationId: this.conversationId, score, comment });
  }

  /** Yields the messages of all participants, each once and in order, until the conversation ends or `signal` fires. */
  async *messages(signal?: AbortSignal): AsyncGenerator<api.CustomerMessage, void> {
    for await (const { item } of this.events(signal)) if (item?.message) yield item.message;
  }

  /** Like `messages`, but also yields notices, state changes, queue positions and typing indicators. */
  async *events(signal?: AbortSignal): AsyncGenerator<api.StreamConversationResponse, void> {
    const request = () => ({ start: { conversationId: this.conversationId, cursor: this.cursor } });
    for await (const response of this.#client.stream("ConversationService/StreamConversation", request, signal)) {
      if (response.item) {
        if (Number(response.item.sequence) <= this.cursor) continue;
        this.cursor = Number(response.item.sequence);
      }
      const summary = (this.summary = response.summary ?? response.welcome?.conversation ?? this.summary);
      yield response;
      if (summary && ENDED_STATES.has(summary.state) && this.cursor >= Number(summary.lastSequence)) return;
    }
  }
}
