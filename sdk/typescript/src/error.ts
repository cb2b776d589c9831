// The error of a failed call or stream.

import type { api } from "./generated/api.js";
import type { ApiError } from "./transport.js";

type WithoutPrefix<Name> = Name extends `ERROR_REASON_${infer Rest}` ? Rest : never;

/** Why a call failed: one of the server's reasons, or `NETWORK` if no node answered. */
export type Reason = WithoutPrefix<api.ErrorReason> | "NETWORK";

/** Returns the innermost cause's message, because `fetch` itself says only that it failed. */
function rootMessage(error: Error): string {
  return (error.cause instanceof Error && rootMessage(error.cause)) || error.message;
}

/** A call or stream that was refused, or that still failed after all retries. Branch on `reason`. */
export class AntiphonError extends Error {
  override readonly name = "AntiphonError";
  /** The RPC, such as `ConversationService/Send`. */
  readonly method: string;
  readonly reason: Reason;
  /** The values that belong to the reason, such as `currentOwnerEpoch`. */
  readonly metadata: Record<string, string>;
  /** How long to wait before another attempt, or 0 if the server did not suggest one. */
  readonly retryAfterMs: number;
  /** A text for the customer from the routing configuration, such as the opening hours. It can be empty. */
  readonly customerText: string;
  /** The request ID of a write. Repeat the call with this ID, and it takes effect at most once. */
  readonly requestId: string | undefined;
  /** The ID under which the node has logged the call. Empty if no node answered. */
  readonly callId: string;

  /** @internal */
  constructor(method: string, error: ApiError, requestId?: string) {
    const detail = error.reason === "NETWORK" ? `no node answered (${rootMessage(error)}); check the addresses` : error.message;
    const suffix = detail && detail !== error.reason ? `: ${detail}` : "";
    super(`${method} failed with ${error.reason}${suffix}`, error.cause ? { cause: error.cause } : {});
    this.method = method;
    this.reason = error.reason as Reason;
    this.metadata = error.metadata;
    this.retryAfterMs = error.retryAfterMs;
    this.customerText = error.customerText;
    this.requestId = requestId;
    this.callId = error.callId;
  }
}
