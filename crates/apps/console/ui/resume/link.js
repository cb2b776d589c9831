// Exchanges the link in the address for access to its conversation.
//
// Invariants: the link leaves the address bar before any request. The link and the access are stored only for this
// tab. The browser keeps just the request ID, with which it alone can open the same link again until that expires.

import { connection, newId } from "../lib/api/connection.js";
import { load, save } from "../lib/storage.js";

/** @typedef {{token?: string, access?: channels.RedeemResumeLinkResponse}} Visit */

const [VISIT_KEY, ATTEMPT_KEY] = ["resume.visit", "resume.attempt"];
/** Enough of a link to tell it from the previous one, and too little to use it. */
const ENDING_CHARACTERS = 8;

/** Moves the link from the address bar to the tab's storage. Without a link, returns the tab's earlier visit. @returns {Visit} */
function takeVisit() {
  const token = location.hash.slice(1);
  if (!token) return load(VISIT_KEY, {}, "sessionStorage");
  save(VISIT_KEY, { token }, "sessionStorage");
  history.replaceState(null, "", location.pathname + location.search);
  return { token };
}

const visit = takeVisit();
let attempt = load(ATTEMPT_KEY, { ending: "", requestId: "" });

/** Returns access to the conversation, or undefined if there is no link. @throws {import("../lib/api/connect.js").ApiError} */
export async function redeem() {
  const { token, access } = visit;
  if (access || !token) return access;
  const ending = token.slice(-ENDING_CHARACTERS);
  if (attempt.ending !== ending) {
    attempt = { ending, requestId: newId() };
    save(ATTEMPT_KEY, attempt);
  }
  const request = { requestId: attempt.requestId, token };
  visit.access = await connection.call("DeliveryService/RedeemResumeLink", request, { anonymous: true });
  save(VISIT_KEY, { access: visit.access }, "sessionStorage");
  return visit.access;
}
