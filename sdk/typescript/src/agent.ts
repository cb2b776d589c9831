// An agent's session: its stream, its heartbeats and its actions.
//
// Every reopened stream starts with a snapshot. It is compared with what the application has already received, and only
// the differences become events.

import type { CallOptions, Client, RequestOf, ResponseOf } from "./client.js";
import type { Calls, Int64, api } from "./generated/api.js";
import { Serial } from "./serial.js";
import { newId, sleep } from "./transport.js";

/** Something that happened to an agent's work. */
export type AgentEvent =
  /** A conversation is offered. Accept or decline it before it expires. */
  | { type: "offer"; offer: api.Offer }
  | { type: "offerEnded"; offerId: string }
  /** A conversation is assigned to the agent. Its messages follow, from the first one. */
  | { type: "assigned"; conversation: api.ConversationSummary }
  /** A message from any participant, including the agent. */
  | { type: "message"; conversationId: string; sequence: number; message: api.Message }
  | { type: "note"; conversationId: string; note: api.InternalNote }
  /** A conversation entered a state, such as active, on hold or wrap-up. */
  | { type: "state"; conversation: api.ConversationSummary }
  | { type: "removed"; conversationId: string }
  /** Any other response, such as a typing indicator, a warning or a change of the agent's status. */
  | { type: "other"; response: api.AgentSessionResponse };

/** The RPCs that act within a session. */
type Action = Exclude<Extract<keyof Calls, `AgentService/${string}`>, "AgentService/LogIn">;

/** How much of an assigned conversation the application has received. */
interface Progress {
  sequence: number;
  noteNumber: number;
  state?: api.ConversationState;
}

/** Returns the number of the cell in an ID such as `c7-1234`. */
const cellOf = (conversationId: string) => Number.parseInt(conversationId.slice(1));

/** A logged-in agent. Keep one loop reading `events`, because heartbeats are sent only during that time. */
export class AgentSession {
  /** The agent's ID in the routing configuration. */
  readonly agent: string;
  readonly session: Int64;

  readonly #client: Client;
  readonly #deviceId: string;
  readonly #heartbeatMs: number;
  readonly #loggedOut = new AbortController();
  /** The conversation ID of each open offer. */
  readonly #offers = new Map<string, string>();
  readonly #assigned = new Map<string, Progress>();
  readonly #owned = new Map<string, { ownerEpoch: Int64; writes: Serial }>();
  /** The offers and conversations that the current stream has not confirmed yet. */
  #unconfirmed = new Set<string>();

  /** @internal */
  constructor(client: Client, agent: string, deviceId: string, { session, heartbeatMs }: api.LogInResponse) {
    this.#client = client;
    this.agent = agent;
    this.session = session;
    this.#deviceId = deviceId;
    this.#heartbeatMs = Number(heartbeatMs);
  }

  /**
   * Yields each offer and message once, until `logOut` is called or `signal` fires. Offers are acknowledged for you.
   * @throws {AntiphonError} With `STALE_SESSION` if the session has ended elsewhere.
   */
  async *events(signal?: AbortSignal): AsyncGenerator<AgentEvent, void> {
    const stop = new AbortController();
    const stopped = AbortSignal.any([stop.signal, this.#loggedOut.signal, ...(signal ? [signal] : [])]);
    const request = () => ({ hello: { agent: this.agent, session: this.session, deviceId: this.#deviceId, requestId: newId() } });
    void this.#sendHeartbeats(stopped);
    try {
      for await (const response of this.#client.stream("AgentService/AgentSession", request, stopped)) yield* this.#eventsOf(response, stopped);
    } finally {
      stop.abort();
    }
  }

  /** Calls an RPC of `AgentService` in this session. */
  call<Method extends Action>(method: Method, request?: RequestOf<Method>, options?: CallOptions): Promise<ResponseOf<Method>> {
    return this.#client.call(method, { ...request, agent: this.agent, session: this.session } as RequestOf<Method>, options);
  }

  /** Returns the owner epoch that actions on a conversation need, such as a transfer through `call`. */
  ownerEpoch(conversationId: string): Int64 {
    return this.#ownership(conversationId).ownerEpoch;
  }

  /** Accepts an offer. @throws {AntiphonError} With `OFFER_ENDED` if it has expired or the customer has left. */
  async accept({ offerId, ownerEpoch }: api.Offer): Promise<void> {
    this.#own(await this.call("AgentService/AcceptOffer", { offerId, ownerEpoch }));
  }

  async decline({ offerId }: api.Offer, reason = ""): Promise<void> {
    await this.call("AgentService/DeclineOffer", { offerId, reason });
  }

  /** Takes a waiting conversation without an offer. @throws {AntiphonError} With `NOT_OWNER` if a colleague was faster. */
  async pick(conversationId: string): Promise<void> {
    const { ownerEpoch } = await this.call("AgentService/PickConversation", { conversationId });
    this.#own({ conversationId, ownerEpoch });
  }

  /** Sends a message, and resolves when it is durably stored. A conversation's replies are stored in the order of the calls. */
  async reply(conversationId: string, message: string | Pick<RequestOf<"AgentService/Reply">, "text" | "attachments" | "requestId">): Promise<api.ReplyResponse> {
    const { ownerEpoch, writes } = this.#ownership(conversationId);
    const request = { ...(typeof message === "string" ? { text: message } : message), conversationId, ownerEpoch };
    return writes.run(() => this.call("AgentService/Reply", request));
  }

  /**
   * Closes a conversation, after any replies that are still being sent. Wrap-up follows if the queue has it.
   * The messages that `events` has yielded count as read. A later one from the customer keeps the ticket open.
   */
  async close(conversationId: string): Promise<void> {
    const { ownerEpoch, writes } = this.#ownership(conversationId);
    const readSequence = this.#assigned.get(conversationId)?.sequence || undefined;
    await writes.run(() => this.call("AgentService/CloseConversation", { conversationId, ownerEpoch, readSequence }));
  }

  async finishWrapUp(conversationId: string): Promise<void> {
    await this.call("AgentService/FinishWrapUp", { conversationId, ownerEpoch: this.ownerEpoch(conversationId) });
  }

  /** Ends the session on all devices, which returns the agent's conversations to their queues. */
  async logOut(): Promise<void> {
    this.#loggedOut.abort();
    await this.call("AgentService/LogOut");
  }

  async #sendHeartbeats(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      // The next heartbeat replaces a lost one, and the stream reports a session that has ended.
      const sent = this.call("AgentService/Heartbeat", {}, { signal, retryForMs: this.#heartbeatMs }).catch(() => {});
      await Promise.all([sent, sleep(this.#heartbeatMs, signal)]);
    }
  }

  #ownership(conversationId: string) {
    const ownership = this.#owned.get(conversationId);
    if (!ownership) throw new RangeError(`the conversation ${conversationId} is not assigned to ${this.agent}`);
    return ownership;
  }

  /** Records an owner epoch. The stream can lag behind a call's response, so the highest one counts. */
  #own({ conversationId, ownerEpoch }: { conversationId: string; ownerEpoch: Int64 }): void {
    const known = this.#owned.get(conversationId);
    if (!known || Number(ownerEpoch) > Number(known.ownerEpoch)) this.#owned.set(conversationId, { ownerEpoch, writes: known?.writes ?? new Serial() });
  }

  *#eventsOf(response: api.AgentSessionResponse, signal: AbortSignal): Generator<AgentEvent> {
    const { welcome, snapshotComplete, offer, offerEnded, conversation, item, note, summary, removed } = response;
    if (welcome) this.#unconfirmed = new Set([...this.#offers.keys(), ...this.#assigned.keys()]);
    if (snapshotComplete) yield* this.#dropUnconfirmed(snapshotComplete.missingCells);

    if (offer) yield* this.#onOffer(offer, signal);
    else if (offerEnded) yield* this.#onOfferEnded(offerEnded.offerId);
    else if (conversation) yield* this.#onConversation(conversation);
    else if (item?.item?.message) yield* this.#onItem(item.conversationId, item.item);
    else if (note?.note) yield* this.#onNote(note.conversationId, note.note);
    else if (summary) yield* this.#onSummary(summary);
    else if (removed) yield* this.#onRemoved(removed.conversationId);
    else yield { type: "other", response };
  }

  *#onOffer(offer: api.Offer, signal: AbortSignal): Generator<AgentEvent> {
    const { offerId } = offer;
    this.#unconfirmed.delete(offerId);
    // If the acknowledgment fails, the server withdraws the offer, and the stream reports that.
    this.call("AgentService/AckOffer", { offerId }, { signal }).catch(() => {});
    if (this.#offers.has(offerId)) return;
    this.#offers.set(offerId, offer.conversation?.conversationId ?? "");
    yield { type: "offer", offer };
  }

  *#onOfferEnded(offerId: string): Generator<AgentEvent> {
    if (this.#offers.delete(offerId)) yield { type: "offerEnded", offerId };
  }

  *#onConversation({ conversation, items, notes }: api.AssignedConversation): Generator<AgentEvent> {
    if (!conversation) return;
    const id = conversation.conversationId;
    this.#unconfirmed.delete(id);
    this.#own(conversation);
    if (!this.#assigned.has(id)) {
      this.#assigned.set(id, { sequence: 0, noteNumber: 0 });
      yield { type: "assigned", conversation };
    }
    for (const item of items) yield* this.#onItem(id, item);
    for (const note of notes) yield* this.#onNote(id, note);
    yield* this.#onSummary(conversation);
  }

  *#onItem(conversationId: string, { sequence, message }: api.TranscriptItem): Generator<AgentEvent> {
    const progress = this.#assigned.get(conversationId);
    if (!progress || !message || Number(sequence) <= progress.sequence) return;
    progress.sequence = Number(sequence);
    yield { type: "message", conversationId, sequence: progress.sequence, message };
  }

  *#onNote(conversationId: string, note: api.InternalNote): Generator<AgentEvent> {
    const progress = this.#assigned.get(conversationId);
    if (!progress || Number(note.number) <= progress.noteNumber) return;
    progress.noteNumber = Number(note.number);
    yield { type: "note", conversationId, note };
  }

  *#onSummary(conversation: api.ConversationSummary): Generator<AgentEvent> {
    const progress = this.#assigned.get(conversation.conversationId);
    if (!progress) return;
    this.#own(conversation);
    if (progress.state === conversation.state) return;
    progress.state = conversation.state;
    yield { type: "state", conversation };
  }

  *#onRemoved(conversationId: string): Generator<AgentEvent> {
    this.#owned.delete(conversationId);
    if (this.#assigned.delete(conversationId)) yield { type: "removed", conversationId };
  }

  /** Reports what ended while the stream was closed. A cell that has not responded may still have the agent's work. */
  *#dropUnconfirmed(missingCells: number[]): Generator<AgentEvent> {
    for (const id of this.#unconfirmed) {
      if (missingCells.includes(cellOf(this.#offers.get(id) ?? id))) continue;
      this.#unconfirmed.delete(id);
      yield* this.#offers.has(id) ? this.#onOfferEnded(id) : this.#onRemoved(id);
    }
  }
}
