// Typed calls and streams over the transport.
//
// Invariants: a request gets its ID before the first attempt, and keeps it. Timers run only during a call or while a
// stream is being read, so a client needs no cleanup.

import { AgentSession } from "./agent.js";
import { Chat } from "./chat.js";
import { AntiphonError } from "./error.js";
import type { Calls, Int64, Streams, api } from "./generated/api.js";
import { WITH_REQUEST_ID } from "./generated/methods.js";
import { transfer } from "./transfer.js";
import { ApiError, Connection, newId } from "./transport.js";

/** Longer than a failover, and shorter than the two minutes for which the server remembers a request ID. */
const RETRY_FOR_MS = 60_000;
/** How many responses of a stream can wait for the application. */
const BACKLOG_MAX = 65_536;

/** A message as a client writes it: any field may be omitted, and a 64-bit integer may be a number. */
export type Input<T> = T extends Int64
  ? Int64 | number
  : T extends (infer Element)[]
    ? Input<Element>[]
    : T extends object
      ? { [Key in keyof T]?: Input<T[Key]> }
      : T;

type Methods = Calls & Streams;
/** The request of an RPC, such as `RequestOf<"ConversationService/Open">`. */
export type RequestOf<Method extends keyof Methods> = Input<Methods[Method]["request"]>;
/** The response of a unary RPC, or one response on a stream. */
export type ResponseOf<Method extends keyof Methods> = Methods[Method]["response"];

export interface ClientOptions {
  /** An API key, a staff session or a visitor token. */
  token?: string;
  /** Returns a new token after the current one was refused. The call or stream then continues. */
  renewToken?: () => Promise<string>;
  /** How long a call is retried after temporary failures. The default is 60,000. Keep it under 120,000. */
  retryForMs?: number;
  /**
   * Lets a node answer reads of tickets, customers and other records from its own replica. They still include this
   * client's writes, but can miss another's latest. Off by default, so that a program that reacts to a webhook reads
   * the change that caused it.
   */
  localReads?: boolean;
}

export interface CallOptions {
  /** Cancels the call, which then throws the signal's reason. A write may still take effect. */
  signal?: AbortSignal;
  /** Overrides the client's `retryForMs`. */
  retryForMs?: number;
  /** The time limit of each attempt. The default is 6,000. Raise it for a long poll or a large report. */
  timeoutMs?: number;
  /** Sends no token. */
  anonymous?: boolean;
}

function toOrigin(url: string): string {
  if (!/^https?:\/\//.test(url)) throw new TypeError(`the address "${url}" must start with https:// or http://`);
  return url.replace(/\/+$/, "");
}

/** A connection to a cluster, for one identity. */
export class Client {
  readonly #connection: Connection;
  readonly #retryForMs: number;
  #openStreams = 0;
  #healthChecks = new AbortController();

  /** @param urls The addresses of one or more sites. The client starts with the first, and learns the others from it. */
  constructor(urls: string | string[], { token = "", renewToken, retryForMs = RETRY_FOR_MS, localReads = false }: ClientOptions = {}) {
    const seeds = [urls].flat().map(toOrigin);
    if (seeds.length === 0) throw new TypeError("the client needs at least one address");
    this.#connection = new Connection(seeds);
    if (!localReads) this.#connection.session = undefined;
    this.#retryForMs = retryForMs;
    this.token = token;
    if (!renewToken) return;
    // Calls that fail together share one renewal.
    let renewal: Promise<boolean> | undefined;
    const renew = async () => {
      const refused = this.token;
      this.token = await renewToken();
      return this.token !== refused;
    };
    this.#connection.renewToken = () => (renewal ??= renew().finally(() => (renewal = undefined)));
  }

  /** The bearer token. Store a visitor's token to return to their conversations later. */
  get token(): string {
    return this.#connection.token;
  }

  set token(token: string) {
    this.#connection.token = token;
  }

  /** The address to which requests currently go. */
  get url(): string {
    return this.#connection.url.peek();
  }

  /** Signs in as a staff user, and uses the session for later calls. */
  async signIn(request: RequestOf<"AuthService/SignIn">): Promise<void> {
    this.token = (await this.call("AuthService/SignIn", request, { anonymous: true })).token;
  }

  /** Gets a visitor token, and uses it for later calls. Without `identityJwt` or `previousToken`, the customer is new. */
  async signInAsVisitor(request: RequestOf<"AuthService/CreateVisitorToken">): Promise<void> {
    this.token = (await this.call("AuthService/CreateVisitorToken", request, { anonymous: true })).token;
  }

  /** Opens a conversation, or returns the one that the customer already has open. */
  async openChat(request: RequestOf<"ConversationService/Open"> = {}, options?: CallOptions): Promise<Chat> {
    return this.resumeChat((await this.call("ConversationService/Open", request, options)).conversationId);
  }

  /** Returns an existing conversation. Reading continues after `cursor`, which is an earlier `Chat.cursor`. */
  resumeChat(conversationId: string, cursor = 0): Chat {
    return new Chat(this, conversationId, cursor);
  }

  /** Logs an agent in, or joins their current session. `status` applies only to a new session. */
  async logInAgent(agent: string, status: Input<api.AgentStatus> = { ready: true }): Promise<AgentSession> {
    const deviceId = newId();
    return new AgentSession(this, agent, deviceId, await this.call("AgentService/LogIn", { agent, deviceId, status }));
  }

  /** Stores a file, whose `id` a reply or a note of the ticket can then attach. */
  async uploadTicketFile(ticketId: string, name: string, content: Blob, signal?: AbortSignal): Promise<api.Attachment> {
    const method = "TicketService/CreateTicketUpload";
    const { path } = await this.call(method, { ticketId, name, sizeBytes: content.size }, { signal });
    const response = await this.#transfer(method, path, content, signal);
    return JSON.parse(await response.text());
  }

  /** Returns the content of a file of the timeline entry `sequence`. */
  async downloadTicketFile(ticketId: string, sequence: number, attachmentId: string, signal?: AbortSignal): Promise<Blob> {
    const method = "TicketService/GetTicketDownload";
    const { url } = await this.call(method, { ticketId, sequence, attachmentId }, { signal });
    return this.#transfer(method, new URL(url, this.url).pathname, undefined, signal);
  }

  /**
   * Calls a unary RPC. Temporary failures are retried with the same request ID, at other sites if necessary. The ID is
   * generated unless the request has one.
   * @throws {AntiphonError}
   */
  async call<Method extends keyof Calls>(method: Method, request?: RequestOf<Method>, options: CallOptions = {}): Promise<ResponseOf<Method>> {
    const body: { requestId?: string } = structuredClone(request ?? {});
    if (WITH_REQUEST_ID.has(method)) body.requestId ||= newId();
    const { retryForMs: patienceMs = this.#retryForMs, signal, timeoutMs, anonymous } = options;
    try {
      await this.#discoverSites(patienceMs, signal);
      return await this.#connection.call(method, body, { patienceMs, signal, timeoutMs, anonymous });
    } catch (error) {
      signal?.throwIfAborted();
      throw error instanceof ApiError ? new AntiphonError(method, error, body.requestId) : error;
    }
  }

  /**
   * Reads a streaming RPC until the loop is left or `signal` fires, and reopens it after every temporary failure.
   * `request` is called for each attempt, so that it can supply the current cursor.
   * @throws {AntiphonError} If the stream is refused permanently.
   */
  async *stream<Method extends keyof Streams>(method: Method, request: () => RequestOf<Method>, signal?: AbortSignal): AsyncGenerator<ResponseOf<Method>, void> {
    const stop = new AbortController();
    const stopped = signal ? AbortSignal.any([signal, stop.signal]) : stop.signal;
    const backlog: ResponseOf<Method>[] = [];
    let end: { error?: unknown } | undefined;
    let wake = () => {};
    const onResponse = (response: ResponseOf<Method>) => {
      if (backlog.push(response) >= BACKLOG_MAX) {
        end = { error: new ApiError({ reason: "SLOW_CONSUMER", message: `${BACKLOG_MAX} responses were waiting to be read` }) };
        stop.abort();
      }
      wake();
    };
    void this.#discoverSites(this.#retryForMs, stopped)
      .then(() => this.#withHealthChecks(() => this.#connection.stream(method, request, onResponse, stopped)))
      .then(() => (end ??= {}), (error) => (end ??= { error }))
      .then(() => wake());
    try {
      while (!signal?.aborted) {
        const response = backlog.shift();
        if (response) yield response;
        else if (end) throw end.error instanceof ApiError ? new AntiphonError(method, end.error) : end.error;
        else await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      stop.abort();
    }
  }

  /** Transfers a file at a path that `method` has signed, with retries. Every node serves the path. */
  async #transfer(method: string, path: string, content: Blob | undefined, signal?: AbortSignal): Promise<Blob> {
    const options = { patienceMs: this.#retryForMs, signal, anonymous: true };
    try {
      return await this.#connection.retry((url) => transfer(url + path, content, signal), options);
    } catch (error) {
      signal?.throwIfAborted();
      throw error instanceof ApiError ? new AntiphonError(method, error) : error;
    }
  }

  /** Learns the addresses of all sites before the first request, because a failed site cannot name the others. */
  async #discoverSites(patienceMs: number, signal?: AbortSignal): Promise<void> {
    const { info } = this.#connection;
    info.value ??= await this.#connection.call("ConsoleService/GetConsoleInfo", {}, { patienceMs, signal, anonymous: true });
  }

  /** Checks the node while any stream is open. A frozen node or a dead network does not close a stream. */
  async #withHealthChecks(read: () => Promise<void>): Promise<void> {
    if (this.#openStreams++ === 0) {
      this.#healthChecks = new AbortController();
      void this.#connection.start(this.#healthChecks.signal);
    }
    try {
      await read();
    } finally {
      if (--this.#openStreams === 0) this.#healthChecks.abort();
    }
  }
}
