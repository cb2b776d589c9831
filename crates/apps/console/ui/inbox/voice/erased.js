// Recognizes a call whose customer has been erased.

import { connection } from "../../lib/api/connection.js";
import { hasEnded } from "../agent/work.js";
import { saved } from "../thread/saved.js";
import { phoneOfferKind } from "./labels.js";

/** @typedef {import("../agent/work.js").Work} Work */

/** The reason with which an erasure ends a conversation. */
const REASON = "The customer's data was erased.";

/** @param {Work} work */
export const isEndedByErasure = ({ removal }) => !!removal?.endsWith(REASON);

/** Returns true for a call that has ended with this agent, who may therefore still read it. @param {Work} work */
export function isOwnEndedCall(work) {
  const kind = phoneOfferKind(work.summary);
  return !!kind && kind !== "consultation" && hasEnded(work) && !saved(work.id, "isTransferred");
}

/** Asks the cluster. Any other failure proves nothing. @param {Work} work */
export async function isErased(work) {
  if (!isOwnEndedCall(work)) return false;
  return connection
    .call("CallService/ListCalls", { conversationId: work.id }, { patienceMs: 0, timeoutMs: 3_000 })
    .then(
      () => false,
      (error) => error.reason === "CONVERSATION_NOT_FOUND",
    );
}
