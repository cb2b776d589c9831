// Verifies webhook requests, which are signed as specified by Standard Webhooks.

/** How far a request's timestamp may be from the local clock. It limits how long a captured request can be replayed. */
const TOLERANCE_MS = 5 * 60_000;

/** A business event, as a CloudEvent. It can be delivered twice, so deduplicate by `id`. */
export interface WebhookEvent {
  specversion: string;
  id: string;
  /** The cluster, as `/antiphon/CLUSTER_ID`. */
  source: string;
  /** What happened, such as `conversation.closed`. */
  type: string;
  /** The ID of the object that it happened to. */
  subject: string;
  /** When it happened, in RFC 3339 format. */
  time: string;
  /** Who caused it, such as `agent:ann`. */
  principal: string;
  data: Record<string, string>;
}

/** A request that did not come from the cluster, was changed, or is too old. Respond with the status 400. */
export class WebhookVerificationError extends Error {
  override readonly name = "WebhookVerificationError";
}

/** The headers of the Fetch API, or those of Node's `http` module. */
type RequestHeaders = { get(name: string): string | null } | Record<string, string | string[] | undefined>;

function header(headers: RequestHeaders, name: string): string {
  const value = typeof headers.get === "function" ? headers.get(name) : Object.entries(headers).find(([key]) => key.toLowerCase() === name)?.[1];
  if (typeof value !== "string" || !value) throw new WebhookVerificationError(`the header ${name} is missing`);
  return value;
}

function fromBase64(text: string) {
  try {
    return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
  } catch {
    return undefined;
  }
}

/**
 * Checks a request's signature and age, and returns its event.
 * @param secret The webhook's signing secret, which starts with `whsec_`.
 * @param body The body exactly as it was received, before any JSON parsing.
 * @throws {WebhookVerificationError}
 */
export async function verifyWebhook(secret: string, body: string | Uint8Array, headers: RequestHeaders): Promise<WebhookEvent> {
  const keyBytes = secret.startsWith("whsec_") ? fromBase64(secret.slice("whsec_".length)) : undefined;
  if (!keyBytes?.length) throw new TypeError("the secret must be the whsec_ value that `antiphon webhook add` printed");
  const [id, timestamp] = [header(headers, "webhook-id"), header(headers, "webhook-timestamp")];
  if (!(Math.abs(Date.now() - Number(timestamp) * 1000) <= TOLERANCE_MS)) {
    throw new WebhookVerificationError("the timestamp is more than five minutes from this machine's clock");
  }
  const text = typeof body === "string" ? body : new TextDecoder("utf-8", { ignoreBOM: true }).decode(body);
  const signed = new TextEncoder().encode(`${id}.${timestamp}.${text}`);
  const key = await crypto.subtle.importKey("raw", keyBytes, { name: "HMAC", hash: "SHA-256" }, false, ["verify"]);
  for (const entry of header(headers, "webhook-signature").split(" ")) {
    const signature = entry.startsWith("v1,") && fromBase64(entry.slice("v1,".length));
    if (signature && (await crypto.subtle.verify("HMAC", key, signature, signed))) return JSON.parse(text);
  }
  throw new WebhookVerificationError("the signature does not match; check the secret, and pass the unparsed body");
}
