// The person who is chatting: their token, conversation, unsent messages and draft.
//
// Invariant: everything is stored under a key that names the person, and a session is aborted before the token
// changes hands. One person therefore never sees or continues another's conversation.

import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { language, stripBidiControls } from "../lib/i18n.js";
import { effect, signal } from "../lib/preact.js";
import { load, save, storedSignal } from "../lib/storage.js";
import { Conversation } from "./conversation.js";
import { account, options } from "./host.js";
import { Outbox } from "./outbox.js";
import { preChat, refreshWidget, widget } from "./parts.js";

const timeZone = Intl.DateTimeFormat().resolvedOptions().timeZone;
/** The age at which an anonymous visitor's token is renewed, so that it outlives the retirement of an older key. */
const RENEWAL_MS = 3_600_000;

/** The current session. Undefined while an identity is being verified, or after it was refused. */
export const session = signal(/** @type {Session | undefined} */ (undefined));
/** True if the company's JWT is invalid or has expired. */
export const isIdentityRefused = signal(false);

/** Where the logout token of this browser's signed-in customers is kept. Their own tokens are never stored. */
const DEVICE_KEY = `widget.${account}.device.token`;

/** @param {{identityJwt?: string, previousToken?: string, logoutToken?: string}} proof @param {AbortSignal} signal */
function createToken(proof, signal, patienceMs = 20_000) {
  return connection.call(
    "AuthService/CreateVisitorToken",
    { account, ...proof },
    { anonymous: true, signal, patienceMs },
  );
}

/**
 * Exchanges a JWT for a token, which one logout ends together with those of this browser's earlier pages.
 * @param {string} identityJwt @param {AbortSignal} signal @param {number} [patienceMs]
 */
async function verify(identityJwt, signal, patienceMs) {
  const created = await createToken({ identityJwt, ...load(DEVICE_KEY, {}) }, signal, patienceMs);
  if (created.logoutToken) save(DEVICE_KEY, { logoutToken: created.logoutToken });
  return created;
}

/** Returns a name that the server accepts: one line of at most 128 bytes. @param {string} name */
function cleanName(name) {
  const line = stripBidiControls(name)
    .replace(/\p{Cc}/gu, " ")
    .trim();
  return line.slice(0, new TextEncoder().encodeInto(line, new Uint8Array(128)).read);
}

export class Session {
  #stop = new AbortController();
  #verified;
  #visitor;
  /** Fires when the session ends. */
  signal = this.#stop.signal;
  /** True if the token comes from a resume link, and reaches only one conversation. */
  isResumed = false;
  /** True if the server has refused the pre-chat form, or missed it, until the customer has filled it in again. */
  needsForm = signal(false);

  /** @param {{name: string, displayName: string}} [verified] The customer that the company vouches for. Absent for an anonymous visitor. */
  constructor(verified, key = `widget.${account}.${verified ? `customer.${verified.name}` : "anonymous"}`) {
    this.#verified = verified;
    this.#visitor = storedSignal(`${key}.token`, { token: "", logoutToken: "", renewMs: 0 });
    /** What the visitor entered in the pre-chat form. */
    this.entered = storedSignal(
      `${key}.profile`,
      /** @type {{name?: string, email?: string, form?: Input<widget.PreChatForm>}} */ ({}),
    );
    this.draft = signal(load(`${key}.draft`, "", "sessionStorage"));
    this.files = signal(
      load(`${key}.files`, /** @type {import("./extras/files/uploads.js").DraftFile[]} */ ([]), "sessionStorage"),
    );
    this.conversation = new Conversation(key, this.#stop.signal);
    this.outbox = new Outbox(key, this, this.#stop.signal);
    const stops = [
      effect(() => save(`${key}.draft`, this.draft.value || undefined, "sessionStorage")),
      effect(() => {
        const stored = this.files.value.flatMap(({ attachment }) => (attachment ? [{ attachment }] : []));
        save(`${key}.files`, stored.length > 0 ? stored : undefined, "sessionStorage");
      }),
      effect(() => {
        if (!verified) connection.token = this.#visitor.value.token;
      }),
    ];
    this.#stop.signal.addEventListener("abort", () => {
      for (const stop of stops) stop();
    });
    connection.renewToken = () => this.#recoverToken();
    if (connection.token) this.authorize().catch(() => {});
    this.conversation.start(() => this.describe());
    this.outbox.start();
  }

  stop() {
    this.#stop.abort();
    connection.token = "";
  }

  /** Hands the browser to a new anonymous visitor, who sees nothing of the previous one. The draft stays. */
  forgetVisitor() {
    const { token } = this.#visitor.peek();
    const options = { anonymous: true, keepalive: true };
    if (token) connection.call("AuthService/RevokeVisitorToken", { token }, options).catch(() => {});
    this.conversation.select("");
    this.entered.value = {};
    this.#visitor.value = { token: "", logoutToken: "", renewMs: 0 };
  }

  /** Returns the field with which a new conversation carries the consent. */
  consent() {
    const consent = this.entered.peek().form?.consent;
    return consent && widget.peek()?.upgraded ? { consent } : {};
  }

  /** Loads the company's current form, and returns true if there is one to show. */
  async askAgain() {
    await refreshWidget(this.signal);
    this.needsForm.value = !!preChat.peek()?.hasOwnFields();
    return this.needsForm.peek();
  }

  get name() {
    return cleanName(this.#verified?.displayName || options.value.name || this.entered.value.name || "");
  }

  get email() {
    return (
      options.value.email || this.entered.value.email || (this.#verified?.name.includes("@") ? this.#verified.name : "")
    );
  }

  /** Returns the fields of `Open` that describe the customer. */
  introduction() {
    const tag = options.peek().language || navigator.language;
    return {
      displayName: this.name,
      language: /^[a-z]{2,3}([-_][a-z\d]{2,8}){0,3}$/i.test(tag) ? tag : language.peek(),
      timeZone,
    };
  }

  /** Gives an anonymous visitor a token if they have none. A renewal neither delays nor fails the caller. */
  async authorize() {
    const { token, renewMs } = this.#visitor.peek();
    if (this.#verified || connection.now() <= renewMs) return;
    if (token) this.#renew().catch(() => {});
    else await this.#renew();
  }

  async #renew() {
    const previousToken = this.#visitor.peek().token;
    const { token, logoutToken } = await createToken({ previousToken }, this.#stop.signal).catch((error) => {
      if (!previousToken || !["UNAUTHENTICATED", "TOKEN_EXPIRED"].includes(error.reason)) throw error;
      return createToken({}, this.#stop.signal);
    });
    // Another tab may have been faster, and both must be the same customer.
    if (this.#visitor.peek().token !== previousToken) return;
    this.#visitor.value = { token, logoutToken, renewMs: connection.now() + RENEWAL_MS };
  }

  async #recoverToken() {
    try {
      if (this.#verified) await this.#verifyAgain();
      else await this.#renew();
      return true;
    } catch {
      // Only the company can extend a verified customer's token, by supplying a new JWT.
      if (this.#verified && !this.signal.aborted) isIdentityRefused.value = true;
      return false;
    }
  }

  /** Replaces a token whose key was retired. This fails once the JWT has expired. */
  async #verifyAgain() {
    if (this.isResumed || !latestJwt) throw new Error("there is no JWT");
    const { token } = await verify(latestJwt, this.signal);
    if (!this.signal.aborted) connection.token = token;
  }

  async describe() {
    const conversationId = this.conversation.id.peek();
    const url = options.peek().pageUrl ?? "";
    const details = { email: this.email, timeZone, pageUrl: url.match(/^https?:.{0,1000}/)?.[0] };
    let isFormRefused = false;
    /** @param {Input<widget.VisitorDetails>} details @returns {Promise<unknown>} */
    const send = (details) =>
      connection
        .call(
          "WidgetService/SetVisitorDetails",
          { requestId: newId(), conversationId, details },
          { signal: this.#stop.signal, patienceMs: Infinity },
        )
        .catch((error) => {
          // The page can supply an invalid address, and the company can have changed its form. Neither must lose the rest.
          const part = error.metadata?.field === "details.email" ? "email" : "form";
          if (error.reason !== "FIELD_INVALID" || !details[part]) throw error;
          if (part === "form") this.askAgain().catch(() => {});
          isFormRefused ||= part === "form";
          return send({ ...details, [part]: undefined });
        });
    const { form } = this.entered.peek();
    await send({ ...details, form });
    const { id, page } = this.conversation.shared.peek();
    if (id === conversationId) this.conversation.update({ page: { url, count: page.count + 1, atMs: Date.now() } });
    if (form && !isFormRefused) this.entered.value = { ...this.entered.peek(), form: undefined };
  }
}

/** Returns the customer that a JWT claims to name, without verifying it. @param {string} jwt */
function subjectOf(jwt) {
  try {
    return jwt && `sub:${JSON.parse(atob((jwt.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/"))).sub}`;
  } catch {
    return jwt;
  }
}

let attempt = new AbortController();
let subject = "";
let latestJwt = "";

/** Switches to the customer that a JWT names, or to the anonymous visitor if it is empty. @param {string} identityJwt */
export async function identify(identityJwt) {
  attempt.abort();
  attempt = new AbortController();
  const { signal } = attempt;
  latestJwt = identityJwt;
  if (subject !== subjectOf(identityJwt)) {
    session.peek()?.stop();
    session.value = undefined;
    subject = subjectOf(identityJwt);
  }
  isIdentityRefused.value = false;
  try {
    const verified = identityJwt ? await verify(identityJwt, signal, Infinity) : undefined;
    if (signal.aborted) return;
    if (verified && !session.peek()?.isResumed) connection.token = verified.token;
    isIdentityRefused.value = false;
    session.peek()?.outbox.flush();
    session.value = session.peek() ?? new Session(verified?.principal);
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (!signal.aborted) isIdentityRefused.value = true;
  }
}
