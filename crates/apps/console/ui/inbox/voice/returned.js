// Shows the offer of a callback as a call for as long as its customer is on the line again.

import { connection, sleep } from "../../lib/api/connection.js";
import { effect, untracked } from "../../lib/preact.js";
import { offers } from "../agent/store.js";
import { phoneOfferKind } from "./labels.js";
import { isCallerWaiting } from "./model.js";

const POLL_MS = 1_000;

/** The IDs of the offers that are being followed. @type {Set<string>} */
const followed = new Set();

/** @param {string} offerId */
const findOffer = (offerId) => offers.peek().find((offer) => offer.offerId === offerId);

/** @param {string} offerId @param {boolean} asynchronous */
function setAsynchronous(offerId, asynchronous) {
  const offer = findOffer(offerId);
  if (!offer?.conversation || offer.conversation.asynchronous === asynchronous) return;
  const changed = { ...offer, conversation: { ...offer.conversation, asynchronous } };
  offers.value = offers.peek().map((other) => (other === offer ? changed : other));
}

/** A poll that fails changes nothing. @param {api.Offer} offer */
async function follow({ offerId, conversation }) {
  const request = { conversationId: conversation?.conversationId };
  followed.add(offerId);
  while (findOffer(offerId)) {
    await connection.call("CallService/ListCalls", request, { patienceMs: 0, timeoutMs: 3_000 }).then(
      ({ calls }) => setAsynchronous(offerId, !isCallerWaiting(calls)),
      () => {},
    );
    await sleep(POLL_MS);
  }
  followed.delete(offerId);
}

export function followCallbackOffers() {
  effect(() => {
    for (const offer of offers.value)
      if (phoneOfferKind(offer.conversation) === "callback" && !followed.has(offer.offerId))
        untracked(() => void follow(offer));
  });
}
